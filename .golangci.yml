# A short list: each linter finds faults that have cost someone a night, and
# each exception has its reason beside it. gosec, containedctx and bodyclose are
# left out: no HTTP, no user's paths here, and a hold carries its context by design.
version: "2"

run:
  timeout: 30m # beside tests it gets little of the processors

linters:
  default: none
  enable:
    - depguard         # the layers: imports point down
    - errcheck         # an error that nobody reads
    - errorlint        # == and %v on errors that are wrapped
    - forbidigo        # skips in tests
    - govet
    - ineffassign
    - misspell
    - nolintlint       # a nolint names its linter and its reason
    - revive           # a comment on everything exported
    - staticcheck
    - unconvert
    - unused
    - usestdlibvars

  settings:
    depguard:
      rules:
        # Third parties of the root module. What needs more lives in a nested module.
        root-module:
          list-mode: strict
          files:
            - ${config-path}/**
            - "!$test"
            - "!${config-path}/{cmd,examples,fence,holdfasttest,integration,schedule,test/bench/peers}/**"
            - "!${config-path}/internal/testkit/**"
          allow:
            - $gostd
            - github.com/google/uuid
            - github.com/holdfast-go/holdfast
            - github.com/redis/go-redis/v9
            - golang.org/x/sync
        root-module-tests:
          list-mode: strict
          files:
            - ${config-path}/**_test.go
            - ${config-path}/internal/testkit/**
            - "!${config-path}/{cmd,examples,fence,holdfasttest,integration,schedule,test/bench/peers}/**"
          allow:
            - $gostd
            - github.com/google/uuid
            - github.com/holdfast-go/holdfast
            - github.com/redis/go-redis/v9
            - github.com/stretchr/testify
            - go.uber.org/goleak
            - golang.org/x/sync

        # Tools of tests don't get into programs.
        tests-only:
          list-mode: lax
          files:
            - ${config-path}/**
            - "!$test"
            - "!${config-path}/internal/testkit/**" # the tools themselves
            - "!${config-path}/integration/**"  # tests and their harness only
            - "!${config-path}/test/bench/peers/**" # measures, and starts servers for that
            - "!${config-path}/holdfasttest/**" # made for users' tests
          deny:
            - {pkg: testing, desc: only tests and the packages that serve them}
            - {pkg: github.com/stretchr/testify, desc: only in tests}
            - {pkg: go.uber.org/goleak, desc: only in tests}
            - {pkg: github.com/holdfast-go/holdfast/internal/testkit/, desc: only in tests}

        # The layers, from the bottom. Tests of these three keep to them, too;
        # tests of the primitives may go through the client (the root).
        layer-internal:
          list-mode: strict
          files:
            - ${config-path}/internal/**
            - "!${config-path}/internal/testkit/locktest/**" # tries the locks that users name
          allow:
            - $gostd
            - github.com/google/uuid
            - github.com/holdfast-go/holdfast/internal/
            - github.com/holdfast-go/holdfast/watchdog # lies below what holds leases
            - github.com/redis/go-redis/v9
            - github.com/stretchr/testify
            - go.uber.org/goleak
            - golang.org/x/sync
          deny:
            - {pkg: github.com/holdfast-go/holdfast$, desc: imports point down; the root is the top}
            - {pkg: github.com/holdfast-go/holdfast/pubsub, desc: imports point down; take the hub as a small interface}
        layer-pubsub:
          list-mode: strict
          files:
            - ${config-path}/pubsub/**
          allow:
            - $gostd
            - github.com/holdfast-go/holdfast/internal/
            - github.com/holdfast-go/holdfast/pubsub
            - github.com/redis/go-redis/v9
            - github.com/stretchr/testify
            - go.uber.org/goleak
            - golang.org/x/sync
        layer-watchdog:
          list-mode: strict
          files:
            - ${config-path}/watchdog/**
          allow:
            - $gostd
            - github.com/holdfast-go/holdfast/internal/errs
            - github.com/holdfast-go/holdfast/internal/lease
            - github.com/holdfast-go/holdfast/internal/task
            - github.com/holdfast-go/holdfast/watchdog
            - github.com/redis/go-redis/v9
            - github.com/stretchr/testify
            - go.uber.org/goleak
            - golang.org/x/sync
        layer-primitives: # they don't import each other: what they share lives in internal
          list-mode: strict
          files:
            - ${config-path}/{rlock,rsemaphore}/**
            - "!$test"
          allow:
            - $gostd
            - github.com/google/uuid
            - github.com/holdfast-go/holdfast/internal/
            - github.com/holdfast-go/holdfast/pubsub
            - github.com/holdfast-go/holdfast/watchdog
            - github.com/redis/go-redis/v9
            - golang.org/x/sync
        layer-inspect:
          list-mode: strict
          files:
            - ${config-path}/inspect/**
          allow:
            - $gostd
            - github.com/holdfast-go/holdfast/internal/
            - github.com/redis/go-redis/v9
        layer-built-on-locks:
          list-mode: strict
          files:
            - ${config-path}/rrwlock/**
            - "!$test"
          allow:
            - $gostd
            - github.com/holdfast-go/holdfast/internal/
            - github.com/holdfast-go/holdfast/rlock
            - github.com/redis/go-redis/v9
        layer-primitives-without-lease:
          list-mode: strict
          files:
            - ${config-path}/{rlatch,rlimiter}/**
            - "!$test"
          allow:
            - $gostd
            - github.com/google/uuid
            - github.com/holdfast-go/holdfast/internal/
            - github.com/holdfast-go/holdfast/pubsub
            - github.com/redis/go-redis/v9
            - golang.org/x/sync
        layer-modules: # nested modules are released on their own: only the public API is stable
          list-mode: lax
          files:
            - ${config-path}/{cmd,examples,fence,holdfasttest,schedule}/**
            - "!$test"
          deny:
            - {pkg: github.com/holdfast-go/holdfast/internal/, desc: a nested module uses the public API}

    errcheck:
      exclude-functions: # programs and examples print; the library doesn't
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln

    errorlint:
      comparison: true
      errorf-multi: true

    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^testing\.(T|B|F|TB)\.Skip(f|Now)?$
          msg: a test that cannot run fails and says what it needs
        - pattern: ^testing\.Short$
          msg: a test that cannot run fails and says what it needs

    govet:
      disable:
        - shadow # an inner err is idiom; -race and errcheck find the faults behind it

    nolintlint:
      require-explanation: true
      require-specific: true

    revive:
      rules:
        - name: exported
          arguments:
            - disableStutteringCheck # names are part of the contract
        - name: package-comments

    staticcheck:
      checks:
        - all
        - -QF*    # rewrites of taste, not faults
        - -ST1000 # comments are revive's part, here and in ST1020-1022
        - -ST1003 # names follow Redisson and the design
        - -ST1016 # a receiver's name may differ where that reads better
        - -ST1020
        - -ST1021
        - -ST1022
        - -ST1023 # a type that is spelled out may be clearer

  exclusions:
    generated: strict
    rules:
      # `defer hold.Unlock(ctx)` is how holds are released, and the README shows
      # it; in tests and programs, what is closed on the way out has no error worth
      # reading.
      - path: (_test\.go|internal/testkit/.*|^(cmd|examples|integration|holdfasttest|test/bench/peers)/.*)$
        linters: [errcheck]
        source: defer .*\.(Unlock|Close|Release|Shutdown)\(|\.Close\(\)

formatters:
  enable:
    - gofumpt

issues:
  max-issues-per-linter: 0 # all of them, at once
  max-same-issues: 0
  uniq-by-line: false
