#!/usr/bin/env bash
# Compiles the Java peer (integration/redisson/peer) against the given Redisson versions and prints
# the output directory. Needs JDK 25 and Maven 3.10, or newer ones.
# An earlier build of the same source is reused. Each source has its own directory, so checkouts can share a cache.
#
#   scripts/redisson.sh [VERSION...]   default: 4.9.0 3.52.0 3.17.7; with HOLDFAST_REDISSON=newest only the first
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

peer=$PWD/integration/redisson/peer
[ $# -gt 0 ] || set -- 4.9.0 3.52.0 3.17.7
[ "${HOLDFAST_REDISSON:-}" != newest ] || set -- "$1"

if ! command -v javac >/dev/null || ! command -v mvn >/dev/null; then
  echo "missing: javac or mvn. Install JDK 25 and Maven 3.10, or newer ones" >&2
  exit 1
fi

sum=$(cat "$peer/pom.xml" "$peer"/src/main/java/holdfast/*.java | sha256sum | cut -d' ' -f1)
home=$PWD/.cache/redisson/${sum:0:12}
for version; do
  dir=$home/$version
  [ "$(cat "$dir/built" 2>/dev/null)" != "$sum" ] || continue
  rm -rf "$dir"
  mkdir -p "$dir"
  mvn -q -B -f "$peer/pom.xml" -Dredisson.version="$version" \
    dependency:build-classpath -Dmdep.outputFile="$dir/classpath" >&2
  javac --release 25 -d "$dir" -cp "$(cat "$dir/classpath")" "$peer"/src/main/java/holdfast/*.java
  echo "$sum" >"$dir/built"
done
echo "$home"
