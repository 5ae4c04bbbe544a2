#!/usr/bin/env bash
# Checks that the working tree, with its uncommitted changes, is compatible with the releases in scripts/releases.sh.
# Continues after a failure, so that one run reports all of them. Needs git, Go and a Redis server.
#
#   the last release   its Go API, command flags and JSON fields still exist,
#                      and it reads what this tree stores
#   every release      this tree reads what it stores, and both use the same names at once
#
# The program that writes and reads is in test/compat/testdata. Its folder fleet has the tests of turns, in fake time.
#
#   scripts/compat.sh [--last]   --last leaves out the earlier releases
#
#   HOLDFAST_REDIS_SERVER   server to use instead of redis-server or valkey-server from PATH
#   VERBOSE=1               print the shares of turns
set -euo pipefail

source "$(dirname "${BASH_SOURCE[0]}")/releases.sh"
case $* in
  '') ;;
  --last) releases=("${releases[${#releases[@]} - 1]}") ;;
  *)
    echo "usage: scripts/compat.sh [--last]" >&2
    exit 2
    ;;
esac
apidiff=golang.org/x/exp/cmd/apidiff@v0.0.0-20261211212107-2c960c75c82f

server=$(command -v "${HOLDFAST_REDIS_SERVER:-redis-server}" || command -v "${HOLDFAST_REDIS_SERVER:-valkey-server}") || {
  echo "missing: a Redis server. Run scripts/test.sh --setup, or set HOLDFAST_REDIS_SERVER" >&2
  exit 1
}
[[ $server = /* ]] || server=$PWD/$server
cd "$(dirname "${BASH_SOURCE[0]}")/.."
root=$PWD
last=${releases[${#releases[@]} - 1]:0:7}
failed=() finished=
unset GOWORK # each tree has its own
GOFLAGS="$(go env GOFLAGS) -buildvcs=false"
export GOFLAGS LC_ALL=C
tmp=$(mktemp -d)

stop_jobs() {
  for pid in $(jobs -p); do
    kill "$pid" 2>/dev/null || true # it may have exited
  done
  wait
}

verdict() {
  stop_jobs
  rm -rf "$tmp"
  [ -n "$finished" ] || failed+=("[interrupted]")
  if [ ${#failed[@]} != 0 ]; then
    echo "FAIL: compat: ${failed[*]} (after $SECONDS s)"
    exit 1
  fi
  echo "PASS: compat, in $SECONDS s"
}
trap verdict EXIT
trap 'exit 1' INT TERM

# check runs a function until its first failing command, and records the failure. It is not
# written with "if" or "||", which would turn off set -e inside the function.
check() {
  echo "--- $*"
  set +e
  (
    set -e
    trap stop_jobs EXIT
    "$@"
  )
  local rc=$?
  set -e
  [ "$rc" = 0 ] || failed+=("[$*]")
}

# share_dependencies raises a release's dependencies to the versions of this tree. Both then
# use the same entries of the build cache, which saves compiling go-redis and SQLite again.
share_dependencies() {
  go list -C "$root" -deps -f '{{with .Module}}{{if not .Main}}-require={{.Path}}@{{.Version}}{{end}}{{end}}' ./fence modernc.org/sqlite |
    sort -u | xargs go mod edit -C "$1"
  find "$root" -maxdepth 4 -name .cache -prune -o \( -name go.sum -o -name go.work.sum \) -exec cat {} + >>"$1/go.work.sum"
}

# tree prints the directory of a version: "new", or the short hash of a release.
tree() { if [ "$1" = new ]; then echo "$root"; else echo "$tmp/$1"; fi; }

# build builds the program against a version, without the files for later releases, and the command.
build() {
  local release later=
  mkdir "$1.src"
  cp "$root"/test/compat/testdata/*.go "$1.src"
  for release in "${releases[@]}"; do
    [ -z "$later" ] || rm -f "$1.src/since_${release:0:7}.go"
    [ "${release:0:7}" != "$1" ] || later=1
  done
  go build -C "$(tree "$1")" -o "$tmp/$1.program" "$tmp/$1.src"/*.go
  if [ "$1" = "$last" ] || [ "$1" = new ]; then
    go build -C "$(tree "$1")/cmd/holdfast" -o "$tmp/$1.command" .
  fi
}

# start_server starts an empty server, which ends with the current check, and sets addr and db.
start_server() {
  local dir port pid
  dir=$(mktemp -d "$tmp/server.XXXXXX")
  db=$dir/sqlite.db
  for _ in 1 2 3; do # another process may take the port first
    port=$(./new.program port)
    addr=127.0.0.1:$port
    : >"$dir/log"
    "$server" --bind 127.0.0.1 --port "$port" --save '' --dir "$dir" >>"$dir/log" 2>&1 &
    pid=$!
    for _ in {1..600}; do
      if grep -q 'Ready to accept' "$dir/log"; then return; fi
      kill -0 "$pid" 2>/dev/null || break
      sleep 0.1
    done
  done
  cat "$dir/log"
  return 1
}

# kept fails if a function prints a line for the last release that it doesn't print for this tree.
kept() {
  "$1" "$last" | sort -u >old.lines
  "$1" new | sort -u >new.lines
  [ -s old.lines ] || { echo "$1 printed nothing for $last"; return 1; }
  if comm -23 old.lines new.lines | sed 's/^/removed: /' | grep .; then return 1; fi
  echo "$(wc -l <old.lines) kept"
}

api() {
  local packages package changes rc=0
  GOBIN=$root/.cache/tools go install -race=false "$apidiff"
  packages=$(go list -C "$last" -e -f '{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}' work |
    grep -vE '/(cmd|examples|integration|internal|test)(/|$)')
  for package in $packages; do
    (cd "$last" && "$root/.cache/tools/apidiff" -w "$tmp/old.api" "$package")
    changes=$(cd "$root" && "$root/.cache/tools/apidiff" -incompatible "$tmp/old.api" "$package")
    # Only the root package has a *core.Services, so no user can call a function that takes one.
    # Nor can a user name the type settings, which apidiff reaches through the parameter of holdfast.Option.
    if grep -vE '^$|changed from func\([^)]*/internal/core\.Services|^- settings\.|method set of \*settings:' <<<"$changes" | sed "s|^|$package |" | grep .; then rc=1; fi
  done
  echo "$(wc -l <<<"$packages") packages compared"
  return "$rc"
}

alias_members() { "./$1.program" fields; }

flags() {
  local sub
  for sub in $("./$1.command" --help | sed -n '/^Commands:/,/^$/s/^  \([a-z][a-z-]*\).*/\1/p'); do
    echo "$sub"
    "./$1.command" "$sub" --help | sed -n '/^Flags:/,$p' | grep -oE '^ {2,6}(-[a-zA-Z], )?--[a-z-]+' |
      grep -oE -- '-[a-zA-Z-]+' | sed "s/^/$sub /"
  done
}

# json_fields prints the fields and kinds in a real listing, and the struct tags, which also
# cover optional fields and the other commands.
json_fields() {
  local dir
  "./$1.command" --redis "redis://$addr" ls --all --json | grep -oE '"[a-zA-Z0-9_]+":|"kind":"[^"]*"'
  for dir in inspect cmd/holdfast; do
    grep -rhoE --include='*.go' --exclude='*_test.go' 'json:"[a-zA-Z0-9_]+' "$(tree "$1")/$dir" | sed "s|^|$dir |"
  done
}

json() {
  start_server
  "./$last.program" write "$addr" "$db"
  kept json_fields
}

# stored has version $1 write every kind of state, and version $2 read it.
stored() {
  start_server
  "./$1.program" write "$addr" "$db"
  "./$2.program" read "$addr" "$db"
}

# mixed runs a release and this tree on the same names, as in a rolling deploy.
mixed() {
  start_server
  "./$1.program" mixed "$addr" old new &
  local old=$! rc=0
  ./new.program mixed "$addr" new old || rc=1
  wait "$old"
  return "$rc"
}

# fleet runs clients of a release and of this tree in one process, in fake time.
fleet() {
  local dir=$tmp/$1.fleet
  cp -r "$1" "$dir"
  cd "$dir"
  rename_module . release
  write_workspace .
  cp -r "$root/test/compat/testdata/fleet" .
  go test -race=false -count=1 ./fleet -release "$1" ${VERBOSE:+-v}
}

cd "$tmp"
echo "--- build"
for release in "${releases[@]}"; do
  unpack "$release" "${release:0:7}"
  share_dependencies "${release:0:7}"
done
# Concurrent builds would each compile the dependencies that aren't cached yet, with a gigabyte of memory for go-redis alone.
for release in new "${releases[@]}"; do
  build "${release:0:7}"
done

check api
check kept alias_members
check kept flags
check json
check stored new "$last"
for release in "${releases[@]}"; do
  check stored "${release:0:7}" new
  check mixed "${release:0:7}"
  check fleet "${release:0:7}"
done
finished=1
