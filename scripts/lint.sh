#!/usr/bin/env bash
# Builds every module, and runs all static checks. Continues after a failure, so that one run reports all of them, and fails
# if any failed. The tools are built from scripts/tools.mod into .cache/tools, which takes minutes the first time.
#
#   GOVULNDB   vulnerability database (https://vuln.go.dev)
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

root=$PWD
tools=$root/.cache/tools
export GOWORK="$root/go.work"
failed=()

verdict() {
  local rc=$?
  if [ "$rc" = 0 ]; then
    echo "PASS: lint, in $SECONDS s"
  else
    echo "FAIL: lint: ${failed[*]:-did not finish} (after $SECONDS s)"
  fi
}
trap verdict EXIT
trap 'exit 130' INT
trap 'exit 143' TERM # otherwise an interrupted run would appear to pass

# check runs a named check and records its failure.
check() {
  local name=$1
  shift
  echo "--- $name"
  if ! "$@"; then
    failed+=("[$name]")
  fi
}

formatted() {
  local list
  list=$("$tools/gofumpt" -l .) || return 1
  if [ -n "$list" ]; then
    printf 'not formatted (make fmt):\n%s\n' "$list"
    return 1
  fi
}

# golangci lints all modules in one run, so that shared dependencies are loaded once.
golangci() {
  "$tools/golangci-lint" run --config .golangci.yml --allow-parallel-runners "${packages[@]}"
}

# outside_workspace lints a module that isn't part of the workspace.
outside_workspace() {
  (cd "$1" && export GOWORK=off && go build ./... && go vet ./... &&
    "$tools/golangci-lint" run --config ../../.golangci.yml --allow-parallel-runners ./...)
}

# script_ok checks a Lua file against the rules in CONTRIBUTING.md.
script_ok() {
  awk -v file="$1" '
    function bad(line, what) { print file ":" line ": " what; wrong = 1 }
    NR == 1 { header = 1 }
    !/^--/  { header = 0 }
    header && /^-- KEYS[[ ]/  { has["KEYS"] = 1 }
    header && /^-- ARGV[[ ]/  { has["ARGV"] = 1 }
    header && /^-- Returns /  { has["Returns"] = 1 }
    header && /^-- Repeat /   { has["Repeat"] = 1 }
    { sub(/--.*/, ""); code = code $0 "\n" }
    END {
      n = split("KEYS ARGV Returns Repeat", want, " ")
      for (i = 1; i <= n; i++)
        if (!has[want[i]])
          bad(1, "the header has no line \"-- " want[i] " ...\"")
      line = 1
      while (match(code, /redis[ \t\n]*(\.[ \t\n]*p?call|\[)/)) {
        seen = substr(code, 1, RSTART + RLENGTH - 1)
        line += gsub(/\n/, "", seen)
        found = substr(code, RSTART, RLENGTH)
        code = substr(code, RSTART + RLENGTH)
        if (found ~ /\[$/ || code !~ /^[ \t\n]*\([ \t\n]*["\047][A-Za-z]+["\047][ \t\n]*[,)]/)
          bad(line, "redis.call and redis.pcall take the command as a plain string")
      }
      exit wrong
    }' "$1"
}

scripts_ok() {
  local file ok=1
  while IFS= read -r file; do
    script_ok "$file" || ok=0
  done < <(find . -name .git -prune -o -name .cache -prune -o -name '*.lua' -print)
  [ "$ok" = 1 ]
}

# without_go_redis checks that go-redis stays behind script.Transport. Otherwise each package would take seconds longer to
# compile; see internal/conn/transport/doc.go.
without_go_redis() {
  local found
  found=$(go list -f '{{.ImportPath}}{{range .Deps}}{{if eq . "github.com/redis/go-redis/v9"}} depends on go-redis{{end}}{{end}}' \
    ./inspect ./watchdog ./r*/ ./internal/...) || return 1
  ! grep -vE '/internal/(conn/(transport|dial|pace)|feature/checkup|testkit/[a-z/]*) ' <<<"$found" | grep ' depends on '
}

# test_mains_ok checks that no TestMain can be inlined; see "Tests" in CONTRIBUTING.md.
test_mains_ok() {
  find . -name .git -prune -o -name .cache -prune -o -name '*_test.go' -print0 | xargs -0 awk '
    /^func TestMain\(/ && previous != "//go:noinline" { print FILENAME ":" FNR ": put //go:noinline above TestMain"; wrong = 1 }
    { previous = $0 }
    END { exit wrong }'
}

# known_faults runs govulncheck on all modules. If its online database is unreachable,
# it prints NOT RUN instead of failing.
known_faults() {
  local out rc=0
  out=$("$tools/govulncheck" -db "${GOVULNDB:-https://vuln.go.dev}" "${packages[@]}" 2>&1) || rc=$?
  if [ "$rc" != 0 ] && grep -q 'fetching vulnerabilities' <<<"$out"; then
    echo "$out"
    echo "NOT RUN: GOVULNCHECK: ITS DATABASE CANNOT BE REACHED FROM HERE"
    return 0
  fi
  echo "$out"
  return "$rc"
}

packages=() # of all modules
dirs=$(go list -m -f '{{.Dir}}/...')
while IFS= read -r dir; do
  packages+=("$dir")
done <<<"$dirs"

echo "--- tools"
GOWORK=off GOBIN="$tools" go install -buildvcs=false -race=false -modfile=scripts/tools.mod tool

check "gofumpt" formatted
check "go build" go build work
check "go vet" go vet -tags verify work
check "go vet of the root alone" env GOWORK=off go vet ./... # with the versions of its own go.mod
check "go-redis stays below the primitives" without_go_redis
check "lua" scripts_ok
check "TestMain" test_mains_ok
check "real time in tests" scripts/realtime.sh
check "faults that the tests must find" git apply --check integration/simulation/testdata/faults/*.patch
check "golangci config" "$tools/golangci-lint" config verify
check "golangci-lint" golangci
check "examples/migrations" outside_workspace examples/migrations
check "examples/frameworks" outside_workspace examples/frameworks
check "govulncheck" known_faults

[ ${#failed[@]} = 0 ]
