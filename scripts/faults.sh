#!/usr/bin/env bash
# Checks that the tests detect known bugs. Each patch in integration/simulation/testdata/faults plants one, in an overlay
# that leaves the tree unchanged. A line in the patch says what must find it:
#
#   Tests: PACKAGE…   a test of one of these packages. They are tried in order
#   Kind: NAME        the random histories of that kind; without either line, those of any kind
#
#   scripts/faults.sh [name…]   e.g. scripts/faults.sh update-creates-key; default: all
#
#   FOR   time limit for the histories of each patch (1m)
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
scripts/test.sh --setup >/dev/null
source scripts/goflags.sh
export GOWORK="$PWD/go.work" GOFLAGS="$GOFLAGS -race=false"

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

# fails runs tests with the overlay, and reports whether one failed. Any other error, such as a build's, ends the script.
fails() {
  go test -overlay "$tmp/overlay.json" -count=1 -failfast "$@" >"$tmp/log" 2>&1 && return 1
  grep -qE -- '--- FAIL|VIOLATION:' "$tmp/log" || { cat "$tmp/log"; exit 1; }
}

# found reports whether the tests that a patch names detect its bug.
found() {
  local package packages
  packages=$(sed -n 's/^Tests: //p' "$1")
  for package in $packages; do
    if fails "$package"; then return; fi
  done
  [ -z "$packages" ] && fails -timeout 0 -run '^TestHistories$' ./integration/simulation \
    -kind "$(sed -n 's/^Kind: //p' "$1")" -for "${FOR:-1m}" -first "${FIRST:-1}" -enough 1
}

unseen=()
for name in "${@%.patch}"; do
  plant "$faults/$name.patch"
  from=$SECONDS
  if found "$faults/$name.patch"; then
    how=$(grep -m 1 -o 'VIOLATION: .*' "$tmp/log" || grep -m 1 -o -- '--- FAIL: [^ ]*' "$tmp/log")
    echo "found: $name, after $((SECONDS - from)) s: ${how:0:200}"
  else
    unseen+=("$name")
    echo "NOT FOUND: $name"
  fi
done
[ ${#unseen[@]} = 0 ]
