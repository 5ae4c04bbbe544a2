#!/usr/bin/env bash
# Runs the tests. Needs bash, Go and git. If apt-get is available, it installs a Redis server, and with -race a C compiler.
# With micromamba, it also installs the integration module's other servers and databases. The tests beside Redisson need JDK 25
# and Maven 3.10.
#
#   scripts/test.sh [go test flags]   e.g. scripts/test.sh -run TestFair -v
#   scripts/test.sh -race [flags]     with the race detector; -race in GOFLAGS does the same. Unless PKGS names them, the
#                                     primitives in fake time run without it, because it makes them seven times slower
#   scripts/test.sh --setup [flags]   only install what is missing
#
#   PKGS                    packages to test (all but ./integration/... and ./test/bench/...;
#                           of the simulation, its primitives, recipes and fixed histories)
#   P                       test binaries at a time (five for two processors, or three with -race:
#                           most tests wait more than they compute)
#   TIMEOUT                 limit for one package (20m)
#   HOLDFAST_REDIS_SERVER   server to use instead of redis-server or
#                           valkey-server from PATH
#   HOLDFAST_REDISSON=newest      test only the newest Redisson; also pass -skip OldestVersion
#   HOLDFAST_TEST_SERVERS   servers for the version tests, separated as in PATH,
#                           instead of those that scripts/programs.sh installs
set -euo pipefail
case ${HOLDFAST_REDIS_SERVER:-} in
  [!/]*/*) HOLDFAST_REDIS_SERVER=$PWD/$HOLDFAST_REDIS_SERVER ;; # tests run in other directories
esac
cd "$(dirname "${BASH_SOURCE[0]}")/.."

setup_only= race_flags= forwarded=()
for flag; do
  case $flag in
    --setup) setup_only=1 ;;
    -race | -race=* | --race | --race=*) race_flags+=" $flag" ;; # it goes into GOFLAGS, so that the tests in fake time can opt out
    *) forwarded+=("$flag") ;;
  esac
done
set -- ${forwarded[@]+"${forwarded[@]}"}

verdict() {
  local rc=$?
  if [ -n "$setup_only" ] && [ "$rc" = 0 ] && [ -n "${absent:-}" ]; then
    echo "READY, except as noted above"
  elif [ -n "$setup_only" ] && [ "$rc" = 0 ]; then
    echo "READY: everything that the tests need is installed"
  elif [ "$rc" = 0 ]; then
    echo "PASS: tests, in $SECONDS s"
  else
    echo "FAIL: tests (exit $rc), after $SECONDS s"
  fi
}
trap verdict EXIT
trap 'exit 130' INT
trap 'exit 143' TERM # otherwise an interrupted run would appear to pass

# server prints the path of the server binary to use.
server() {
  if [ -n "${HOLDFAST_REDIS_SERVER:-}" ]; then
    command -v "$HOLDFAST_REDIS_SERVER"
  else
    command -v redis-server || command -v valkey-server
  fi
}

# lacks_compiler reports whether the race detector is on, but cgo can't work.
lacks_compiler() {
  local cc
  read -ra cc <<<"$(go env CC)"
  has_race_detector && ! printf '#include <stdlib.h>\n#include <pthread.h>\n' |
    "${cc[@]}" -fsyntax-only -x c - >/dev/null 2>&1
}

may_install() {
  command -v apt-get >/dev/null || return 1
  [ "$(id -u)" = 0 ] || sudo -n true 2>/dev/null
}

as_root() {
  if [ "$(id -u)" = 0 ]; then
    "$@"
  else
    sudo -n "$@"
  fi
}

setup() {
  if [ -n "${HOLDFAST_REDIS_SERVER:-}" ] && ! server >/dev/null; then
    echo "missing: HOLDFAST_REDIS_SERVER=$HOLDFAST_REDIS_SERVER is not a program" >&2
    return 1
  fi

  local packages=()
  server >/dev/null || packages+=(redis-server)
  if lacks_compiler; then packages+=(gcc libc6-dev); fi
  if [ ${#packages[@]} -gt 0 ] && may_install; then
    echo "installing: ${packages[*]}"
    as_root apt-get update -qq
    as_root env DEBIAN_FRONTEND=noninteractive \
      apt-get install -qq -y --no-install-recommends "${packages[@]}"
  fi

  local missing=
  if ! server >/dev/null; then
    missing=1
    cat >&2 <<'HELP'
missing: a Redis server (redis-server or valkey-server, 6.2 or newer).
  Debian, Ubuntu  sudo apt-get install redis-server
  Fedora          sudo dnf install valkey
  macOS           brew install redis
  elsewhere       HOLDFAST_REDIS_SERVER=/path/to/redis-server
HELP
  fi
  if lacks_compiler; then
    missing=1
    cat >&2 <<HELP
missing: a C compiler with the C library's headers (cgo and the race detector need it). CC=$(go env CC) doesn't work.
  Debian, Ubuntu  sudo apt-get install gcc libc6-dev
  Fedora          sudo dnf install gcc glibc-devel
  macOS           xcode-select --install
HELP
  fi
  [ -z "$missing" ]
}

if ! command -v go >/dev/null; then
  echo "missing: Go. See https://go.dev/doc/install" >&2
  exit 1
fi
GOFLAGS="$(go env GOFLAGS)$race_flags"
export GOFLAGS
source scripts/goflags.sh
setup
export GOWORK="$PWD/go.work"
histories=
if [ -z "${PKGS:-}" ]; then
  histories=1
  PKGS=$(go list work | grep -vE '/holdfast/(integration|test/bench)' | tr '\n' ' ')
fi
read -ra pkgs <<<"$PKGS"
tags=$(sed -nE 's/.* --?tags[ =]([^ ]*).*/\1/p' <<<" $*") # a package may have only tests with a tag
all=$(go list -tags "$tags" -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' "${pkgs[@]}") # others would only be compiled
if [ -z "$all" ]; then
  echo "no tests in PKGS=$PKGS" >&2
  exit 2
fi

# tests reports whether a package of the integration module that matches the expression is selected.
tests() { grep -qE "/integration/($1)\$" <<<"$all"; }

absent=
install() { scripts/programs.sh "$1" >/dev/null || absent=1; } # it prints which programs are missing
if tests 'topologies|failovers' && [ -z "${HOLDFAST_TEST_SERVERS:-}" ]; then install servers; fi
if tests topologies; then install others; fi
if tests observability; then install viewers; fi
if tests databases; then install databases; fi
if tests redisson; then
  # Fetch now, so that a slow registry can't fail a test. If something is missing,
  # the script prints it and the tests in integration/redisson fail.
  scripts/redisson.sh >/dev/null || echo "NOT READY: SIDE BY SIDE WITH REDISSON"
fi
if [ -n "$setup_only" ]; then
  exit 0
fi

HOLDFAST_REDIS_SERVER=$(server)
export HOLDFAST_REDIS_SERVER
cpus=$(getconf _NPROCESSORS_ONLN)
if has_race_detector; then per_two_cpus=3; else per_two_cpus=5; fi
P=${P:-$(((cpus * per_two_cpus + 1) / 2))}

echo "$(go version), $cpus processors, -p $P"
"$HOLDFAST_REDIS_SERVER" --version

in_fake_time=(./integration/simulation/{primitives,recipes,bubble,link,server})
if has_race_detector; then
  echo "build and test with the race detector"
else
  echo "build and test without the race detector; -race adds it"
  [ -z "$histories" ] || all=$(go list "${in_fake_time[@]}")$'\n'$all
fi
# Start the slowest packages first, so that they do not finish long after the rest.
# go test starts packages in the order of its arguments.
longest='/(primitives|integration/(topologies|simulation))$'
long='/(examples|cmd/holdfast|integration/(redisson|failovers))$'
# These are too slow with the race detector, so a pattern doesn't select them. Each is a part of make verify.
for slow in simulation/load simulation/liveness simulation/compare; do
  if [[ $PKGS != *$slow* ]]; then
    all=$(grep -v "/$slow\$" <<<"$all")
  fi
done
read -ra pkgs <<<"$({
  grep -E "$longest" <<<"$all" || true
  grep -E "$long" <<<"$all" || true
  grep -vE "$longest|$long" <<<"$all" || true
} | tr '\n' ' ')"
if [ "$P" -lt "$cpus" ]; then # -p slows compiling down, too
  go list -export -test "${pkgs[@]}" >/dev/null
fi
status=0 # a failure doesn't hide the results of the later runs
go test -count=1 -timeout "${TIMEOUT:-20m}" -p "$P" "${pkgs[@]}" "$@" || status=$?
if [ -n "$histories" ] && has_race_detector; then
  echo "the primitives in fake time, without the race detector"
  go test -race=false -count=1 -timeout "${TIMEOUT:-20m}" "${in_fake_time[@]}" "$@" || status=$?
fi
if [ -n "$histories" ]; then
  echo "some histories"
  go test -count=1 -timeout "${TIMEOUT:-20m}" ./integration/simulation -run '^TestFixedHistories$' "$@" || status=$?
fi
if [ "${CI:-}" != true ] && [ -n "$histories" ]; then
  echo "NOT RUN: THE EXAMPLE PROGRAMS, MODULE INTEGRATION AND THE LONG SIMULATIONS: RUN make verify"
fi
exit "$status"
