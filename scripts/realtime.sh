#!/usr/bin/env bash
# Finds tests that sleep or measure time outside a testing/synctest bubble; see "Tests" in CONTRIBUTING.md.
# A file that uses synctest is trusted, and one with the build tag "verify" may use the wall clock. Elsewhere, a line that
# needs real time ends with "// real time: REASON".
#
#   scripts/realtime.sh [path…]   default: the whole tree
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

tests='_test\.go$|^internal/testkit/(clienttest|locktest|permittest|scripttest)/|^integration/internal/scenario/'
# All tests of the first group run in a bubble. The subject of the second is real time.
exempt='^(integration/simulation|internal/engine/lock|internal/engine/wait|test/compat/testdata/fleet)/'
exempt+='|^(integration/chaos|test/bench)/'
timed='time\.(Sleep|Since|Until)([^A-Za-z]|$)|<-time\.NewTimer\(|time\.Now\(\)\.Sub\(|(^[[:space:]]*|[;{=] )<-time\.(After|Tick)\(|task\.Sleep\(|(require|assert)\.(Never|WithinDuration|WithinRange|Eventually)[A-Za-z]*\('

found=$(git ls-files --cached --others --exclude-standard --error-unmatch -- "${@:-.}" |
  while IFS= read -r file; do
    if [[ $file =~ $tests && ! $file =~ $exempt && -f $file ]] && ! grep -qE '"testing/synctest"|^//go:build verify' "$file"; then
      grep -HnE "$timed" "$file" | grep -v '// real time: ' || true
    fi
  done)
if [ -n "$found" ]; then
  printf '%s\n' "$found" "These lines depend on real time. Wait for an event, or move the test into a bubble." \
    "If no assertion depends on the time, end the line with '// real time: REASON'."
  exit 1
fi
