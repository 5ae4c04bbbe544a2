#!/usr/bin/env bash
# Runs every check but envoy, or the named parts. The others install what they need, with micromamba and with apt-get as root.
# CONTRIBUTING.md describes the parts, with their times.
#
#   scripts/verify.sh [part…]
#   scripts/verify.sh --list
#
#   LONG           1 runs the long form of each part that has one: the functions long_… below
#   SEED, KIND     replay one history or workload of the parts histories and liveness; KIND alone selects a primitive.
#                  In the part compare, SEED is that of each load's first run
#   RUN            selects tests of the part redisson, and of TestLoad in the part load, such as fair/overload; in the
#                  part compare, it selects loads
#   RELEASE        the commit with which the part compare compares this tree (the last release)
#   FAULTS         selects planted bugs of the part faults
#   LARGE_FLEETS   true runs the fleet tests of the part load with up to 500 clients
#   SOAK, NAMES    the duration of a soak, and the number of names of each kind
#   CI_MINUTES     total time limit, to stop a hung step (240, or 1440 with LONG)
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

parts=(lint test failovers topologies integration redisson compat install platforms newest examples
  histories race liveness load compare faults outages replicas incidents containers chaos soak allocations stack bench)
named_parts=(envoy) # these need a program that no script installs, so they run only if they are named

part_lint() { step "lint" scripts/lint.sh; }

part_test() {
  step "test" scripts/test.sh -race
  # An empty GOFLAGS would bring back the flags of go env -w.
  step "test without a C compiler" env GOFLAGS=-race=false CC=no-compiler scripts/test.sh
}

long_test() { step "flakes" scripts/flakes.sh ${RUN:+-run "$RUN"}; }

part_failovers() {
  step "set-up" scripts/programs.sh servers
  step "failovers on Redis 8" env HOLDFAST_REDIS_SERVER="$redis8" PKGS="$failover_packages" scripts/test.sh -tags verify
}

part_topologies() {
  step "set-up" scripts/programs.sh servers
  step "topologies on Valkey 9" env HOLDFAST_REDIS_SERVER="$valkey9" HOLDFAST_EVERYWHERE=1 PKGS=./integration/topologies scripts/test.sh
}

part_envoy() { step "envoy" env PKGS=./integration/envoy scripts/test.sh -tags verify -parallel 8; }

# Every package of the module that has no part of its own.
part_integration() {
  local packages
  packages=$(go list ./integration/... | grep -vE '/integration/(simulation|failovers|topologies|redisson|outages|replicas|containers|envoy)' | tr '\n' ' ')
  step "integration" env PKGS="$packages ./test/bench/peers" scripts/test.sh
  step "the page after a handover" env PKGS=./integration/observability scripts/test.sh -tags verify -run '^TestNewHolderHasItsAge'
}

part_redisson() { step "redisson" env -u HOLDFAST_REDISSON PKGS=./integration/redisson scripts/test.sh -tags verify ${RUN:+-v -run "$RUN"}; }

long_redisson() {
  step "set-up" env PKGS=./integration/redisson scripts/test.sh --setup
  step "redisson" env HOLDFAST_REDISSON_SOAK="${SOAK:-10m}" go test -tags verify -count=1 -timeout 0 -v -run '^TestSoak$' ./integration/redisson
}

part_compat() { step "compat" scripts/compat.sh; }

part_install() { step "install" env GOFLAGS="$GOFLAGS -race=false" scripts/install.sh; }

part_platforms() { step "platforms" scripts/platforms.sh; }

part_newest() {
  step "set-up" scripts/programs.sh servers
  step "newest go-redis" env HOLDFAST_REDIS_SERVER="$redis8" scripts/newest.sh
  step "its slot map on Redis 8" env HOLDFAST_REDIS_SERVER="$redis8" scripts/newest.sh --incidents
  step "its slot map on Valkey 9" env HOLDFAST_REDIS_SERVER="$valkey9" scripts/newest.sh --incidents
}

part_examples() {
  step "the example programs" env PKGS=./examples scripts/test.sh -tags verify -run '^TestExamples$'
  step "rolling deploys" env PKGS=./examples scripts/test.sh -tags verify -run '^TestServiceFinishesItsWorkInDeploys$'
  step "set-up" scripts/programs.sh databases
  step "migration locks" env GOWORK=off go test -C examples/migrations -count=1 ./...
  step "gin, echo and fiber" env GOWORK=off go test -C examples/frameworks -count=1 ./...
}

part_histories() {
  if [ -n "${SEED:-}" ]; then
    step "history $SEED" "${simulate[@]}" -v -run '^TestHistories$' ./integration/simulation -seed "$SEED" ${KIND:+-kind "$KIND"}
  else
    step "histories" "${simulate[@]}" ./integration/simulation -for 0 -histories 1000 -bursts 100 ${KIND:+-kind "$KIND"}
  fi
}

long_histories() {
  step "histories" "${simulate[@]}" -timeout 0 -v -run '^TestHistories$' ./integration/simulation \
    -for "${SOAK:-10m}" -first "$(date +%s)000" ${KIND:+-kind "$KIND"}
}

# The packages of the simulation that other parts run without the race detector.
part_race() {
  step "race" env PKGS=./integration/simulation/... scripts/test.sh -skip '^Test(Histories|FixedHistories|LateCopies|Bursts|Recipes|Traps)'
  step "histories and bursts" go test -count=1 -timeout 30m ./integration/simulation -run '^Test(Histories|LateCopies|Bursts)' -for 0 -histories 30 -bursts 6
}

part_liveness() {
  if [ -n "${SEED:-}" ]; then
    step "workload $SEED" "${simulate[@]}" -v -run '^TestWorkloads' ./integration/simulation/liveness -seed "$SEED" ${KIND:+-kind "$KIND"}
  else
    step "liveness" "${simulate[@]}" ./integration/simulation/liveness ${KIND:+-kind "$KIND"}
  fi
}

long_liveness() {
  step "liveness" "${simulate[@]}" -timeout 0 -v -run '^TestWorkloads' ./integration/simulation/liveness -first "${FIRST:-1}" \
    -workloads "${WORKLOADS:-5000}" -streams "${STREAMS:-200}" -troubles "${TROUBLES:-100}" ${KIND:+-kind "$KIND"}
}

part_load() {
  step "load" "${simulate[@]}" -v ${RUN:+-run "^TestLoad\$/$RUN"} ./integration/simulation/load -large-fleets="${LARGE_FLEETS:-false}"
}

long_load() { LARGE_FLEETS=true part_load; }

part_compare() {
  step "compare" scripts/compare.sh ${RELEASE:+"$RELEASE"}
  step "its other tests" "${simulate[@]}" ./integration/simulation/compare -skip '^TestNoLoadIsWorse$'
}

# shellcheck disable=SC2086 # FAULTS is a list of names
part_faults() { step "faults" scripts/faults.sh ${FAULTS:-}; }

part_outages() {
  step "set-up" scripts/programs.sh servers
  step "outages" env HOLDFAST_REDIS_SERVER="$redis8" scripts/outages.sh
}

long_outages() { GOFLAGS="$GOFLAGS -race=false" OUTAGES=${OUTAGES:-200} part_outages; }

part_replicas() {
  step "set-up" scripts/programs.sh servers
  step "replicas on Redis 8" env HOLDFAST_REDIS_SERVER="$redis8" scripts/replicas.sh
  step "failovers on Valkey 9" env HOLDFAST_REDIS_SERVER="$valkey9" scripts/replicas.sh -run 'Primary|Failover|Takeover|Partition|Restart'
}

part_incidents() {
  step "set-up" scripts/programs.sh servers
  step "incidents" env HOLDFAST_REDIS_SERVER="$redis8" scripts/incidents.sh
  step "a cluster's on Valkey 9" env HOLDFAST_REDIS_SERVER="$valkey9" scripts/incidents.sh -run 'TestIncidents/cluster|SlotMap'
}

part_containers() { step "containers" scripts/containers.sh; }

part_chaos() {
  step "set-up" scripts/programs.sh servers
  step "chaos on Redis 8" env TOPOLOGIES="single sentinel" scripts/chaos.sh -server "$redis8"
  step "chaos on Valkey 9" env TOPOLOGIES=cluster scripts/chaos.sh -server "$valkey9"
}

long_chaos() { DURATION=${DURATION:-10m} SEEDS=${SEEDS:-1 2 3 4 5} part_chaos; }

part_soak() {
  step "soak" go run -race=false ./integration/soak -duration "${SOAK:-2m}"
  step "names" go test -race=false -count=1 -timeout 40m ./integration/soak -run '^TestNamesLeave' -names "${NAMES:-20000}"
}

long_soak() {
  step "soak" go run -race=false ./integration/soak -duration "${SOAK:-10m}" -svg docs/soak.svg
  step "names" go test -race=false -count=1 -timeout 0 ./integration/soak -run '^TestNamesLeave' -names "${NAMES:-1000000}"
}

part_allocations() { step "allocations" "${simulate[@]}" -v -run Allocations ./test/bench; }

part_stack() { step "stack" go test -race=false -count=1 -v -tags verify -run SendersStack ./test/bench; }

# The benchmarks print their figures, and fail only if a call fails.
part_bench() { step "bench" go test -race=false -run '^$' -bench . -benchtime 1x ./test/bench; }

if [ "${1:-}" = --list ]; then
  printf '%s\n' "${parts[@]}"
  exit
fi
[ $# -gt 0 ] || set -- "${parts[@]}"
for part; do
  if ! declare -F "part_$part" >/dev/null; then
    echo "no part is called '$part'. The parts are: ${parts[*]} ${named_parts[*]}" >&2
    exit 2
  fi
done

minutes=${LONG:+1440}
title=verify limit=$((${CI_MINUTES:-${minutes:-240}} * 60))
source scripts/steps.sh
step "set-up" env PKGS=. scripts/test.sh --setup
for part; do
  if [ -n "${LONG:-}" ] && declare -F "long_$part" >/dev/null; then
    "long_$part"
  else
    "part_$part"
  fi
done
