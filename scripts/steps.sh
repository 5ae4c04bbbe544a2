# shellcheck shell=bash disable=SC2034,SC2154
# Runs the steps of .ci/run and scripts/verify.sh. A failed step doesn't stop the later ones, so one run reports all
# failures. At exit it prints each step's time, and fails if a step has failed.
#
# The caller is in the repository's root, and sets title, and limit: the seconds after which a hung step is stopped.

export CI=true GOWORK="$PWD/go.work"
# Every step inherits the race detector, also in scripts/test.sh, and the set-up installs its C compiler.
GOFLAGS="$(go env GOFLAGS) -race"
export GOFLAGS
source scripts/goflags.sh

# scripts/programs.sh installs these servers.
redis8=$PWD/.cache/servers/redis-8.8.0/bin/redis-server
valkey9=$PWD/.cache/servers/valkey-9.1.0/bin/valkey-server
# The tests of replicas and failovers. They need Redis 8: the WAIT of Redis 7.0 covers more writes, and so hides faults.
failover_packages="./integration/failovers ./test/primitives ./inspect ./internal/conn/transport ./relection ./rquota"
# The command for long tests in fake time, which the race detector would make seven times slower.
simulate=(go test -race=false -count=1 -timeout 30m)

log=$(mktemp)
outputs=$(mktemp -d) # output of the background steps
beside=()
failed=()
summary=()

verdict() {
  local rc=$?
  [ "$rc" != 0 ] || [ ${#failed[@]} = 0 ] || rc=1
  echo
  echo "=== summary"
  printf '%s\n' ${summary[@]+"${summary[@]}"}
  grep -h 'NOT RUN:' "$log" | sort -u || true
  rm -rf "$log" "$outputs"
  if [ "$rc" = 0 ]; then
    echo "$title: PASS, in $SECONDS s"
  else
    echo "$title: FAIL: ${failed[*]:-interrupted}, after $SECONDS s"
  fi
  exit "$rc"
}
# stopped kills the background steps and exits.
stopped() {
  for pid in ${beside[@]+"${beside[@]}"}; do
    kill "$pid" 2>/dev/null || true # it may have exited
    wait "$pid" || true
  done
  exit "$1"
}
trap verdict EXIT
trap 'stopped 130' INT
trap 'stopped 143' TERM # otherwise an interrupted run would appear to pass

# bound runs a command with a time limit in seconds. It replaces the calling subshell,
# so that a signal to the subshell reaches the command.
bound() {
  local seconds=$1
  shift
  if command -v timeout >/dev/null; then
    exec timeout -k 20 "$seconds" "$@"
  else
    exec "$@"
  fi
}

# step runs a named step within the remaining time.
step() {
  local name=$1 from=$SECONDS rc=0 result=ok
  shift
  echo
  echo "=== $name"
  local left=$((limit - SECONDS))
  if [ "$left" -le 0 ]; then
    echo "NOT RUN: ${name^^}: NO TIME LEFT" | tee -a "$log"
    rc=124
  else
    bound "$left" "$@" 2>&1 | tee -a "$log" || rc=$?
  fi
  if [ "$rc" != 0 ]; then
    failed+=("[$name]")
    result="FAILED ($rc)"
    if [ "$rc" = 124 ]; then
      result="FAILED: OUT OF TIME"
    fi
  fi
  summary+=("$(printf '%-26s %4d s  %s' "$name" $((SECONDS - from)) "$result")")
}

# begin starts a step in the background.
begin() {
  local name=$1
  shift
  bound $((limit - SECONDS)) "$@" >"$outputs/$name" 2>&1 &
  beside+=("$!")
  echo "$!" >"$outputs/$name.pid"
}

# end waits for a background step, prints its output and records its result.
end() {
  local name=$1 rc=0
  wait "$(cat "$outputs/$name.pid")" || rc=$?
  step "$name (background)" sh -c 'cat "$1"; exit "$2"' - "$outputs/$name" "$rc"
}

# version prints a program's version, or that it isn't installed yet.
version() {
  if command -v "$1" >/dev/null; then
    "$@" 2>&1 | head -n 1
  else
    echo "$1: not installed"
  fi
}

echo "=== versions"
uname -srm
echo "$(getconf _NPROCESSORS_ONLN) processors"
version bash --version
version git --version
version go version
version gcc --version
version redis-server --version
version valkey-server --version
echo "commit $(git rev-parse HEAD 2>/dev/null || echo unknown)"
