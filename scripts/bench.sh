#!/usr/bin/env bash
# Runs one kind of measurement. It needs an otherwise idle machine.
#
#   scripts/bench.sh [part]
#
#   client     how the client's cost grows, and what a free lock costs (the default); BENCHTIME as for go test (1x)
#   calls      every primitive and pattern, free and in use, also with a replica and TLS (3 minutes); RUN=single/Do, BENCHTIME (300ms)
#   peers      beside other libraries, on loopback (3 minutes); ROUNDS (41), WINDOW=300ms
#   load       a new name for each request, and one busy name, through a link of 2 ms (6 minutes); WINDOW=5s, PROFILE=folder,
#              and for the busy name ROUNDS (3)
#   replay     one schedule of requests with holdfast and with Redisson, also with a replica (7 minutes); WINDOW=20s; needs a JDK and Maven
#   fleet      10, 100 and 500 clients on one name (7 minutes); ROUNDS (3), CLIENTS=10,100, WINDOW=1s
#   cost       what a free name costs Redis and the client (1 minute); needs valgrind
#   decay      a fleet's throughput in a long overload, in fake time
#   compile    the CPU time of compiling (2 minutes); AT=commit also measures that commit
#   redisson   how fairly two JVMs and two Go clients share one lock
#   trials     the losses, failovers and restarts of docs/reliability.md
#
# RUN is a regular expression that selects benchmarks or rows. peers, load, replay, fleet and cost rewrite their sections of
# docs/benchmarks.md, unless RUN, ROUNDS, WINDOW, PROFILE or CLIENTS is set. With RUN=. they also print the rows that the page omits.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# setup installs Redis and a C compiler, because the benchmarks are built with Go's defaults, which include cgo.
setup() { scripts/test.sh --setup -race; }

# benchmark runs the benchmarks of a package, with further flags of go test.
benchmark() {
  PKGS=$1 setup
  go test -run '^$' -bench "${RUN:-.}" -benchtime "${BENCHTIME:-1x}" -timeout 60m "${@:2}" "$1"
}

# compare runs test/bench/peers with the given flags.
compare() {
  local selection=(${RUN:+-run "$RUN"} ${ROUNDS:+-rounds "$ROUNDS"} ${WINDOW:+-time "$WINDOW"} ${PROFILE:+-profile "$PROFILE"} ${CLIENTS:+-clients "$CLIENTS"})
  [ ${#selection[@]} -gt 0 ] || selection=(-out docs)
  setup
  go run ./test/bench/peers "$@" "${selection[@]}"
}

case ${1:-client} in
  client) benchmark ./test/bench -skip '^BenchmarkCalls$' ;;
  calls) RUN="^BenchmarkCalls\$/${RUN:-}" BENCHTIME=${BENCHTIME:-300ms} benchmark ./test/bench ;;
  peers) compare ;;
  load | replay | fleet | cost) compare "-$1" ;;
  decay) go test -tags verify -count=1 -timeout 60m -v -run '^TestDecay' ./integration/simulation/liveness ;;
  compile) scripts/bench-compile.sh ${AT:+"$AT"} ;;
  redisson) benchmark ./integration/redisson ;;
  trials) benchmark ./integration/failovers -tags verify ;;
  *)
    echo "no part is called '$1'. The parts are: client calls peers load replay fleet cost decay compile redisson trials" >&2
    exit 2
    ;;
esac
