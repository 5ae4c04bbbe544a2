# shellcheck shell=bash
# Settings that shorten compiling. Scripts that source this file share compiled packages, if they agree on -race.
# For the race detector, put -race into GOFLAGS first. It then applies to everything, also to the programs that tests build,
# and what needs speed opts out with -race=false.
#
#   - Without the race detector, cgo is off, so no C compiler is needed.
#   - Every package that refers to redis.Client compiles 1,500 method wrappers, because go-redis has a field of type
#     weak.Pointer[Client]. If go-redis is compiled without inlining (-l), that takes half the time. The standard
#     library and the simulation's Lua interpreter keep inlining.
#   - With -race in GOFLAGS, holdfast keeps inlining too, because the long simulations of make verify inherit the compiler's
#     flags when they opt out of the race detector.
#   - Without -race, compiling takes most of the time, and one thread for each package (-c=1) costs the least CPU time.
#   - Nothing here uses a debugger or the version control stamp, and scripts/lint.sh runs all of vet.

# has_race_detector reports whether GOFLAGS turns the race detector on. The last flag decides, as for the go command.
has_race_detector() { [[ $(go env GOFLAGS | tr " \t'\"" '\n' | grep -E '^--?race(=|$)' | tail -n 1) =~ race(=[1tT].*)?$ ]]; }

if has_race_detector; then
  CGO_ENABLED=1 gcflags="-dwarf=false" inlined=(std github.com/yuin/... github.com/holdfast-go/...)
else
  CGO_ENABLED=0 gcflags="-dwarf=false -c=1" inlined=(std github.com/yuin/...)
fi
build_flags="-buildvcs=false -vet=off -ldflags=-w '-gcflags=all=-l $gcflags'"
for pattern in "${inlined[@]}"; do
  build_flags+=" '-gcflags=$pattern=$gcflags'"
done
# GOFLAGS may have the flags of either mode already. The last flags decide, so move this mode's flags to the end.
GOFLAGS=$(go env GOFLAGS)
GOFLAGS="${GOFLAGS/ $build_flags/} $build_flags"
export GOFLAGS CGO_ENABLED GOGC=400 GOMEMLIMIT=4GiB GORACE=atexit_sleep_ms=0
