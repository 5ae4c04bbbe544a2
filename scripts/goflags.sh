# shellcheck shell=bash
# Settings that shorten compiling. scripts/test.sh and .ci/run source this file, so they share compiled packages.
#
#   - Everything uses -race, also the programs that tests build. What needs speed opts out with -race=false.
#   - Every package that refers to redis.Client compiles 1,500 method wrappers, because go-redis has a field of type
#     weak.Pointer[Client]. If go-redis is compiled without inlining (-l), that takes half the time. holdfast itself, the
#     standard library and the simulation's Lua interpreter keep inlining.
#   - Nothing here uses a debugger or the version control stamp, and scripts/lint.sh runs all of vet.
if [[ $(go env GOFLAGS) != *-dwarf=false* ]]; then
  GOFLAGS="$(go env GOFLAGS) -buildvcs=false -race -vet=off -ldflags=-w '-gcflags=all=-l -dwarf=false'"
  for inlined in std github.com/holdfast-go/... github.com/yuin/...; do
    GOFLAGS+=" -gcflags=$inlined=-dwarf=false"
  done
fi
export GOFLAGS CGO_ENABLED=1 GOGC=400 GOMEMLIMIT=4GiB GORACE=atexit_sleep_ms=0
