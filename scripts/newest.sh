#!/usr/bin/env bash
# Runs the tests of the packages that depend on the behavior of go-redis on its newest version.
# go.mod names the oldest supported version, and stays as it is.
#
#   scripts/newest.sh [go test flags]
#   scripts/newest.sh --incidents [go test flags]   instead, the incidents that concern the slot map; needs Linux
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
cp go.mod go.sum "$tmp"
export GOWORK=off
go get -modfile "$tmp/go.mod" github.com/redis/go-redis/v9@latest
go list -modfile "$tmp/go.mod" -m github.com/redis/go-redis/v9
sed -E "s#(^[[:space:]]+|=> )\.#\1$PWD#" go.work >"$tmp/go.work"
go work edit -replace="github.com/redis/go-redis/v9=$(go list -modfile "$tmp/go.mod" -m -f '{{.Path}}@{{.Version}}' github.com/redis/go-redis/v9)" "$tmp/go.work"

if [ "${1:-}" = --incidents ]; then
  shift
  WORKSPACE=$tmp/go.work scripts/incidents.sh -run SlotMap "$@"
  exit
fi
go test -modfile "$tmp/go.mod" -race=false -count=1 -timeout 10m "$@" \
  . ./inspect ./internal/conn/dial ./internal/engine/numbered ./internal/conn/transport ./pubsub ./test/primitives
# Counting the runs of a command depends on how go-redis resends it, which only the simulation shows for a cluster client.
GOWORK=$tmp/go.work go test -race=false -count=1 -timeout 10m "$@" ./integration/simulation/primitives
