#!/usr/bin/env bash
# Repeats tests, shuffled and with the race detector, and counts the failures of each. It fails if there was any.
# The output of each failed round stays in .cache/flakes, and has the seed of its order.
#
#   scripts/flakes.sh [go test flags]   e.g. PKGS=./rlock ROUNDS=50 scripts/flakes.sh -run TestFair
#
#   PKGS     packages to repeat (the failovers of the gate, and those of scripts/test.sh except the histories)
#   ROUNDS   how often (10). Each round has new processes, so it also checks for leaks.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
trap 'exit 130' INT
trap 'exit 143' TERM # otherwise the next round would begin

rounds=${ROUNDS:-10}
if [[ ! $rounds =~ ^[1-9][0-9]*$ ]]; then
  echo "ROUNDS is '$rounds': write a whole number from 1 on" >&2
  exit 2
fi
if [ -z "${PKGS:-}" ]; then
  PKGS=$(GOWORK="$PWD/go.work" go list work | grep -vE '/holdfast/(integration|test/bench)' | tr '\n' ' ')
  PKGS+=$(echo ./integration/{failovers,simulation/{primitives,recipes,bubble,link,server}})
fi
export PKGS
scripts/test.sh --setup -race "$@"
mkdir -p .cache/flakes
logs=$(mktemp -d ".cache/flakes/$(date +%Y%m%d-%H%M%S)-XXX")

# failures prints the package and the name of each test that failed in a log. A package also fails without one of its tests:
# if it doesn't compile, leaks, panics or hangs.
failures() {
  awk '
    match($0, /--- FAIL: [^ \/]+ /) { tests[substr($0, RSTART + 10, RLENGTH - 11)] = 1; n++ }
    /^FAIL\t/ {
      if (n == 0) tests["(the package)"] = 1
      for (test in tests) print $2, test
      split("", tests); n = 0; any = 1
    }
    END { if (!any) print "(the script)" }' "$1"
}

for round in $(seq "$rounds"); do
  log=$logs/$round.log began=$SECONDS
  if scripts/test.sh -race -shuffle=on "$@" >"$log" 2>&1; then
    if ! grep '^ok' "$log" | grep -v 'no tests to run' >/dev/null; then
      echo "no test has run: check the pattern of -run, and PKGS" >&2
      exit 2
    fi
    rm "$log"
    echo "round $round of $rounds: ok, in $((SECONDS - began)) s"
  else
    failures "$log" >>"$logs/failures"
    echo "round $round of $rounds: FAILED; see $log"
    [ "${CI:-}" != true ] || cat "$log" # the machine won't keep it
  fi
done

if [ -f "$logs/failures" ]; then
  echo "failures, package and test:"
  sort "$logs/failures" | uniq -c | sort -rn
  echo "FAIL: flakes, in $rounds rounds"
  exit 1
fi
rmdir "$logs"
echo "PASS: flakes, no failure in $rounds rounds"
