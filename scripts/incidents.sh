#!/usr/bin/env bash
# Runs integration/incidents: holdfast beside plain go-redis while real servers fail. Needs Linux, and Redis 7 or Valkey with TLS.
#
#   scripts/incidents.sh [go test flags]
#     scripts/incidents.sh -run TestIncidents/cluster/tls/hung
#
#   WORKSPACE   the go.work to build with, for another version of go-redis
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

source scripts/namespaces.sh
# The tests mostly wait, and the race detector would slow the handshakes that they time.
GOWORK=${WORKSPACE:-$GOWORK} go test "${flags[@]}" -race=false -parallel 4 ./integration/incidents "$@"
