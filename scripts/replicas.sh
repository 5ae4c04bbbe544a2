#!/usr/bin/env bash
# Runs integration/replicas: restarts, failovers, partitions and failing replicas, with the default options. Linux only.
#
#   scripts/replicas.sh [flags]   flags of go test, such as -run TestPartition/cluster
#
# Needs Redis 7 or later, or Valkey, and network namespaces: root, user namespaces, or passwordless sudo.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

source scripts/namespaces.sh
scripts/programs.sh others >/dev/null # HAProxy
go build -race=false -o /dev/null ./cmd/holdfast # a test builds it, and can download no module from its namespace
# The cases mostly wait. With the race detector, ten of them would saturate two processors, and so cause the pauses that they count.
go test "${flags[@]}" -race=false -parallel 10 ./integration/replicas "$@"
