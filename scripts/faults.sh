#!/usr/bin/env bash
# Checks that the tests detect known bugs. Each patch in integration/simulation/testdata/faults plants one, in an overlay
# that leaves the tree unchanged. A line in the patch says what must pass without the bug, and fail with it:
#
#   Test: PACKAGE PATTERN   the tests that go test -run PATTERN selects
#   Histories: KIND COUNT   the random histories of that kind, with the seeds 1 to COUNT
#
# A timeout in real time doesn't count as a failure, because a slow machine can cause one without the bug.
#
#   scripts/faults.sh [name…]   e.g. scripts/faults.sh update-creates-key; default: all
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
scripts/test.sh --setup >/dev/null
source scripts/goflags.sh
export GOWORK="$PWD/go.work" GOFLAGS="$GOFLAGS -race=false" # overrides the -race of make verify

faults=$PWD/integration/simulation/testdata/faults
if [ $# = 0 ]; then
  set -- "$faults"/*.patch
  set -- "${@##*/}"
fi

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# plant writes the files that a patch changes, and the overlay that puts them in place of the tree's.
plant() {
  local file entries=
  for file in $(git apply --numstat "$1" | cut -f 3); do
    mkdir -p "$tmp/tree/$(dirname "$file")"
    cp "$file" "$tmp/tree/$file"
    entries+="${entries:+,}\"$PWD/$file\":\"$tmp/tree/$file\""
  done
  git -C "$tmp/tree" apply "$1"
  echo "{\"Replace\":{$entries}}" >"$tmp/overlay.json"
}

# select_tests sets package and flags to the tests that a patch names.
select_tests() {
  local label subject selection
  read -r label subject selection <<<"$(grep -E '^(Test|Histories): ' "$1")"
  if [ -z "$selection" ]; then
    echo "$1 names no test: add a line 'Test: PACKAGE PATTERN' or 'Histories: KIND COUNT'" >&2
    exit 1
  elif [ "$label" = Test: ]; then
    package=$subject flags=(-test.run "$selection")
  else
    package=./integration/simulation flags=(-test.run '^TestHistories$' -kind "$subject" -histories "$selection" -for 0 -enough 1)
  fi
  case $package in
    ./integration/simulation*) flags+=(-test.timeout 10m) ;;
    *) flags+=(-test.timeout 55s) ;; # before redistest.Hang can make a hang look like any other failure
  esac
}

# outcome runs the selected tests of a test binary, and prints how they ended.
outcome() {
  if (cd "$package" && "$1" -test.failfast "${flags[@]}") >"$tmp/log" 2>&1; then
    if grep -q 'no tests to run' "$tmp/log"; then echo "don't exist"; else echo pass; fi
  elif grep -qE '^panic: test timed out|no end after .* of real time' "$tmp/log"; then
    echo "time out"
  elif grep -q -- '--- FAIL' "$tmp/log"; then
    echo fail
  else
    echo crash
  fi
}

# miss records that the current bug wasn't found, and prints the reason.
miss() {
  missed+=("$name")
  echo "NOT FOUND: $name: $1"
  head -n 20 "$tmp/log" | sed 's/^/    /'
}

missed=()
for name in "${@%.patch}"; do
  from=$SECONDS
  plant "$faults/$name.patch"
  select_tests "$faults/$name.patch"

  clean=$tmp/clean${package//\//-}.test
  [ -f "$clean" ] || go test -c -o "$clean" "$package"
  result=$(outcome "$clean")
  if [ "$result" != pass ]; then
    miss "without the bug, its tests $result"
    continue
  fi

  go test -c -o "$tmp/faulty.test" -overlay "$tmp/overlay.json" "$package"
  result=$(outcome "$tmp/faulty.test")
  if [ "$result" != fail ]; then
    miss "with the bug, its tests $result"
    continue
  fi
  how=$(grep -m 3 -oE -- '--- FAIL: [^ ]*|seed [0-9]+:|VIOLATION: .*' "$tmp/log" | sed 's/^--- FAIL: //' | paste -s -d ' ' -)
  echo "found: $name, after $((SECONDS - from)) s: ${how:0:200}"
done
if [ ${#missed[@]} != 0 ]; then
  echo "FAIL: faults: ${#missed[@]} of $# not found: ${missed[*]} (after $SECONDS s)"
  exit 1
fi
echo "PASS: faults, $# found in $SECONDS s"
