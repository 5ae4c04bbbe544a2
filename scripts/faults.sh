#!/usr/bin/env bash
# Checks that the simulation detects known bugs. Applies each patch in integration/simulation/testdata/faults
# to a copy of the tree, and runs histories until one fails. A line "Kind: NAME" in a patch limits them to that kind.
#
#   scripts/faults.sh [name…]   e.g. scripts/faults.sh update-creates-key; default: all
#
#   FOR   time limit for each patch (1m)
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

faults=integration/simulation/testdata/faults
if [ $# = 0 ]; then
  set -- "$faults"/*.patch
  set -- "${@##*/}"
fi

copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
git ls-files -z | tar -c --null -T - | tar -x -C "$copy"
cd "$copy"
export GOWORK="$copy/go.work"

unseen=()
for name in "${@%.patch}"; do
  git apply "$faults/$name.patch"
  go test -c -o simulation.test ./integration/simulation
  kind=$(sed -n 's/^Kind: //p' "$faults/$name.patch")
  from=$SECONDS
  if ./simulation.test -test.run '^TestHistories$' -kind "$kind" -for "${FOR:-1m}" -first "${FIRST:-1}" -enough 1 >log 2>&1; then
    unseen+=("$name")
    echo "NOT FOUND: $name: $(grep '^simulation:' log | tail -n 1)"
  elif ! grep -q VIOLATION: log; then
    cat log
    exit 1
  else
    echo "found: $name, after $((SECONDS - from)) s: $(grep -m 1 -o 'VIOLATION: .*' log | cut -c 1-200)"
  fi
  git apply -R "$faults/$name.patch"
done
[ ${#unseen[@]} = 0 ]
