# Only linters that find real bugs are enabled, and each exception states its reason.
# gosec, containedctx and bodyclose are omitted: the library makes no HTTP requests, it opens only the TLS files that
# its user names in a URL, and a hold carries its context by design.
version: "2"

run:
  timeout: 30m # it shares the CPU with the tests
  build-tags: [verify]

linters:
  default: none
  enable:
    - depguard         # the layers: imports point down
    - errcheck         # unchecked errors
    - errorlint        # == and %v on wrapped errors
    - forbidigo        # skips in tests
    - govet
    - ineffassign
    - misspell
    - modernize        # the suggestions of go fix, without loading all packages again
    - nolintlint       # a nolint names its linter and its reason
    - revive           # a comment on everything exported
    - staticcheck
    - unconvert
    - unused
    - usestdlibvars

  settings:
    depguard:
      rules:
        # Allowed dependencies of the root module. Code that needs others goes in a nested module.
        root-module:
          list-mode: strict
          files:
            - ${config-path}/**
            - "!$test"
            - "!${config-path}/{cmd,examples,fence,holdfastotel,holdfasttest,integration,schedule,test/bench/peers}/**"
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
            - "!${config-path}/{cmd,examples,fence,holdfastotel,holdfasttest,integration,schedule,test/bench/peers}/**"
          allow:
            - $gostd
            - github.com/google/uuid
            - github.com/holdfast-go/holdfast
            - github.com/redis/go-redis/v9
            - github.com/stretchr/testify
            - go.uber.org/goleak
            - go/ # part of $gostd, but depguard compares these paths only with the entry above
            - golang.org/x/sync

        # Production code must not import test helpers.
        tests-only:
          list-mode: lax
          files:
            - ${config-path}/**
            - "!$test"
            - "!${config-path}/internal/testkit/**" # the helpers themselves
            - "!${config-path}/integration/**"  # tests and their harness only
            - "!${config-path}/test/bench/peers/**" # benchmarks, which start servers
            - "!${config-path}/holdfasttest/**" # made for users' tests
          deny:
            - {pkg: testing, desc: only tests and the packages that serve them}
            - {pkg: github.com/stretchr/testify, desc: only in tests}
            - {pkg: go.uber.org/goleak, desc: only in tests}
            - {pkg: github.com/holdfast-go/holdfast/internal/testkit/, desc: only in tests}

        # The layers of ARCHITECTURE.md. Tests of the primitives may go through the client (the root).
        layer-internal:
          list-mode: strict
          files:
            - ${config-path}/internal/**
            - "!${config-path}/internal/testkit/{clienttest,locktest,permittest}/**" # they use the public types
          allow:
            - $gostd
            - github.com/google/uuid
            - github.com/holdfast-go/holdfast/internal/
            - github.com/holdfast-go/holdfast/watchdog # below the packages that hold leases
            - github.com/redis/go-redis/v9
            - github.com/stretchr/testify
            - go.uber.org/goleak
            - golang.org/x/sync
          deny:
            - {pkg: github.com/holdfast-go/holdfast$, desc: imports point down; the root is the top}
            - {pkg: github.com/holdfast-go/holdfast/pubsub, desc: imports point down; take the hub as a small interface}
        layer-engine: # its tests may connect
          list-mode: lax
          files:
            - ${config-path}/internal/engine/** # the watchdog has a stricter rule below
            - "!$test"
          deny:
            - {pkg: github.com/holdfast-go/holdfast/internal/feature/, desc: imports point down}
            - {pkg: github.com/holdfast-go/holdfast/internal/conn/dial, desc: &byScript the engine reaches Redis only through package script}
            - {pkg: github.com/holdfast-go/holdfast/internal/conn/pace, desc: *byScript}
            - {pkg: github.com/holdfast-go/holdfast/internal/conn/transport, desc: *byScript}
            - {pkg: github.com/redis/go-redis/v9, desc: *byScript}
        layer-conn:
          list-mode: lax
          files:
            - ${config-path}/internal/conn/**
          deny:
            - {pkg: github.com/holdfast-go/holdfast/internal/engine/, desc: imports point down}
            - {pkg: github.com/holdfast-go/holdfast/internal/feature/, desc: imports point down}
            - {pkg: github.com/holdfast-go/holdfast/watchdog, desc: imports point down; the watchdog is part of the engine}
        layer-base:
          list-mode: lax
          files:
            - ${config-path}/internal/base/**
          deny:
            - {pkg: github.com/holdfast-go/holdfast/internal/conn/, desc: imports point down}
            - {pkg: github.com/holdfast-go/holdfast/internal/engine/, desc: imports point down}
            - {pkg: github.com/holdfast-go/holdfast/internal/feature/, desc: imports point down}
            - {pkg: github.com/holdfast-go/holdfast/watchdog, desc: imports point down; the watchdog is part of the engine}
        layer-pubsub:
          list-mode: strict
          files:
            - ${config-path}/pubsub/**
          allow:
            - $gostd
            - github.com/holdfast-go/holdfast/internal/base/
            - github.com/holdfast-go/holdfast/internal/conn/
            - github.com/holdfast-go/holdfast/internal/engine/sched # it implements the subscriptions that the engine asks for
            - github.com/holdfast-go/holdfast/internal/testkit/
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
            - github.com/holdfast-go/holdfast/internal/base/errs
            - github.com/holdfast-go/holdfast/internal/engine/lease
            - github.com/holdfast-go/holdfast/internal/base/task
            - github.com/holdfast-go/holdfast/watchdog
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
            - github.com/holdfast-go/holdfast/watchdog
            - golang.org/x/sync
        layer-inspect:
          list-mode: strict
          files:
            - ${config-path}/inspect/**
            - "!$test"
          allow:
            - $gostd
            - github.com/holdfast-go/holdfast/internal/
        layer-built-on-locks:
          list-mode: strict
          files:
            - ${config-path}/{relection,rrwlock}/**
            - "!$test"
          allow:
            - $gostd
            - github.com/holdfast-go/holdfast/internal/
            - github.com/holdfast-go/holdfast/rlock
        layer-group:
          list-mode: strict
          files:
            - ${config-path}/rgroup/**
            - "!$test"
          allow:
            - $gostd
            - github.com/holdfast-go/holdfast/internal/
            - github.com/holdfast-go/holdfast/relection
        layer-http: # the standard library and holdfast only
          list-mode: strict
          files:
            - ${config-path}/holdfasthttp/**
            - "!$test"
          allow:
            - $gostd
            - github.com/holdfast-go/holdfast
        layer-primitives-without-lease:
          list-mode: strict
          files:
            - ${config-path}/{rlatch,rlimiter,rquota}/**
            - "!$test"
          allow:
            - $gostd
            - github.com/google/uuid
            - github.com/holdfast-go/holdfast/internal/
            - golang.org/x/sync
        layer-modules: # nested modules are released on their own: only the public API is stable
          list-mode: lax
          files:
            - ${config-path}/{examples,fence,holdfastotel,holdfasttest,schedule}/**
            - "!$test"
          deny:
            - {pkg: github.com/holdfast-go/holdfast/internal/, desc: a nested module uses the public API}
        layer-command: # it is built with the version that it requires, so it may share packages that import nothing of holdfast
          list-mode: lax
          files:
            - ${config-path}/cmd/**
            - "!$test"
          allow:
            - github.com/holdfast-go/holdfast/internal/conn/pace$
            - github.com/holdfast-go/holdfast/internal/base/slip$
          deny:
            - {pkg: github.com/holdfast-go/holdfast/internal/, desc: the command uses the public API}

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
        - shadow # shadowing err is idiomatic; -race and errcheck find the bugs it can hide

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
        - -QF*    # style rewrites, not bugs
        - -ST1000 # revive checks comments; the same goes for ST1020-1022
        - -ST1003 # names follow Redisson and the design
        - -ST1016 # a receiver's name may differ where that reads better
        - -ST1020
        - -ST1021
        - -ST1022
        - -ST1023 # a type that is spelled out may be clearer

  exclusions:
    generated: strict
    rules:
      # Functions that are exported only for other packages of this module are deprecated, so that pkgsite folds them.
      - linters: [staticcheck]
        text: "SA1019: .* is deprecated: For this module only"
      # `defer hold.Unlock(ctx)` is the usual way to release a hold, as the README shows.
      # In tests and programs, errors from closing on exit are not worth checking.
      - path: (_test\.go|internal/testkit/.*|^(cmd|examples|integration|holdfasttest|test/bench/peers)/.*)$
        linters: [errcheck]
        source: defer .*\.(Unlock|Close|Release|Shutdown)\(|\.Close\(\)

formatters:
  enable:
    - gofumpt

issues:
  max-issues-per-linter: 0 # report all issues
  max-same-issues: 0
  uniq-by-line: false
