#!/usr/bin/env bash
# Prints the CPU time of compiling holdfast and a user's package that takes a lock, beside redsync and redislock.
# Their dependencies, such as go-redis, are compiled first and aren't counted. Each figure is the user and system time of
# go build, of which about 0.3 s is the go command itself.
#
#   scripts/bench-compile.sh [commit…]   also measures holdfast at those commits
#
#   ROUNDS   how often each is compiled; the table has the median and the range (3)
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
root=$PWD
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
export GOWORK=off GOFLAGS=-buildvcs=false TIMEFORMAT='%U %S'
holdfast=github.com/holdfast-go/holdfast

subjects=()

# add creates the module of a subject: a name, the library's module path, its imports, and a function that takes a lock.
add() {
  local dir=$tmp/${#subjects[@]}
  subjects+=("$1")
  mkdir -p "$dir/user"
  echo "$2" >"$dir/library"
  sed -e '1s/.*/module user/' "$root/test/bench/peers/go.mod" >"$dir/go.mod"
  cat "$root/go.sum" "$root/test/bench/peers/go.sum" >"$dir/go.sum"
  go mod edit -C "$dir" -replace="$holdfast=${5:-$root}"
  printf 'package user\n\nimport "context"\n%s\n\n%s\n' "$3" "$4" >"$dir/user/user.go"
}

add_holdfast() {
  add "$1" "$holdfast" "import \"$holdfast\"" \
    'func F(ctx context.Context, c *holdfast.Client, f func(context.Context) error) error { return c.Lock("a").Do(ctx, f) }' "$2"
}

add_holdfast holdfast "$root"
for commit; do
  mkdir "$tmp/at-$commit"
  git archive "$commit" | tar x -C "$tmp/at-$commit"
  add_holdfast "holdfast at $commit" "$tmp/at-$commit"
done
redsync=github.com/go-redsync/redsync/v4
add redsync "$redsync" "import \"$redsync\"; import _ \"$redsync/redis/goredis/v9\"" \
  'func F(ctx context.Context, c *redsync.Redsync) error { return c.NewMutex("a").LockContext(ctx) }'
add redislock github.com/bsm/redislock 'import "github.com/bsm/redislock"' \
  'func F(ctx context.Context, c *redislock.Client) error { _, err := c.Obtain(ctx, "a", 1e9, nil); return err }'

# seconds prints the CPU time of a build in the current module.
seconds() { { time go build -mod=mod "$@" >&3 2>&3; } 3>&2 2>&1 | awk '{ printf "%.1f\n", $1 + $2 }'; }

for ((round = 0; round < ${ROUNDS:-3}; round++)); do
  for i in "${!subjects[@]}"; do
    cd "$tmp/$i"
    library=$(cat library)
    read -ra own <<<"$(go list -mod=mod -deps ./user | grep "^$library" | tr '\n' ' ')"
    read -ra others <<<"$(go list -mod=mod -deps ./user | grep -vE "^($library|user)" | tr '\n' ' ')"
    go build -mod=mod "${others[@]}"
    # A flag that differs in each round, and changes no code, keeps the library out of the build cache.
    fresh="-gcflags=$library/...=-D=$tmp/$round"
    seconds "$fresh" "${own[@]}" >>library.times
    seconds "$fresh" "-gcflags=user/...=-D=$tmp/$round" ./user >>user.times
  done
done

summary() { sort -n "$1" | awk '{ t[NR] = $1 } END { printf "%s (%s–%s)", t[int((NR + 1) / 2)], t[1], t[NR] }'; }

echo "| CPU seconds | the library | a user's package that takes a lock |"
echo "|---|--:|--:|"
for i in "${!subjects[@]}"; do
  echo "| ${subjects[i]} | $(summary "$tmp/$i/library.times") | $(summary "$tmp/$i/user.times") |"
done
