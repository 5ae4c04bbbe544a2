#!/usr/bin/env bash
# Plays ordinary loads with two versions in fake time, prints the figures of both, and fails if the second version is worse.
# integration/simulation/compare/doc.go has the method. Needs git and Go.
#
#   scripts/compare.sh [BEFORE [AFTER]]
#
#   BEFORE   a commit; by default the last release
#   AFTER    a commit; by default the working tree, with its uncommitted changes
#
#   RUN      a regular expression that selects loads, such as fair,30 or no-channels
#   SEED     the seed of each load's first run (1)
#   RUNS     the least number of runs of each load (1); the table shows their medians
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
root=$PWD
source scripts/releases.sh
source scripts/goflags.sh
if [ $# -gt 2 ]; then
  echo "usage: scripts/compare.sh [BEFORE [AFTER]]" >&2
  exit 2
fi

package=integration/simulation/compare
module=github.com/holdfast-go/holdfast
unset GOWORK
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
cd "$tmp"
cp "$root/$package/versions_test.go" .
flags=(-first "${SEED:-1}" -runs "${RUNS:-1}")
sides=()

# use_commit makes a commit the version "before" or "after": a module of that name, with a copy of the driver.
use_commit() {
  local side=$1 hash
  hash=$(git -C "$root" rev-parse -q --verify "$2^{commit}") || hash=$2 # unpack fetches it, or says that it is missing
  unpack "$hash" "$side"
  rename_module "$side" "$side"
  mkdir "$side/driver"
  sed "s|\"$module\"|\"$side\"|" "$root/$package/driver/driver.go" >"$side/driver/driver.go"
  sed -i.bak "s|$side \"$module/$package/driver\"|$side \"$side/driver\"|" versions_test.go
  flags+=("-$side" "$hash")
  sides+=("$side")
}

use_commit before "${1:-$last_release}"
if [ $# = 2 ]; then
  use_commit after "$2"
fi
write_workspace "${sides[@]}"
echo "{\"Replace\":{\"$root/$package/versions_test.go\":\"$tmp/versions_test.go\"}}" >overlay.json
echo "building both versions; each load is printed when it has been played"
go test -race=false -overlay overlay.json -c -o compare.test "$module/$package"
./compare.test -test.timeout 1h -test.run "^TestNoLoadIsWorse\$/(${RUN:-})" "${flags[@]}"
