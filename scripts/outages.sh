#!/usr/bin/env bash
# Runs integration/outages: network links that drop and delay packets. Linux only.
#
#   scripts/outages.sh [flags]   flags of go test or of the package:
#     scripts/outages.sh -run TestLimits
#     scripts/outages.sh -run TestPartitions/sentinel
#     scripts/outages.sh -run TestOutages -trials '^lock: unlock' -times 10 -lasts 40s -lease 30s
#
#   OUTAGES   number of outages (1). One covers every case once, in a little over a minute.
#             More cover each case many times; 200 take about 15 minutes.
#
# Needs network namespaces: root, user namespaces, or passwordless sudo.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

source scripts/namespaces.sh
export HOLDFAST_OUTAGES=${OUTAGES:-1}
if [ "$HOLDFAST_OUTAGES" = 1 ]; then
  flags+=(-race) # many concurrent outages are too slow with the race detector
fi
go test "${flags[@]}" ./integration/outages "$@"
