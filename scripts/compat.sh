#!/usr/bin/env bash
# Checks the working tree, with its uncommitted changes, against the last release and the fixtures of all stored formats.
# "Compatibility" in CONTRIBUTING.md lists the checks. Continues after a failure, so that one run reports all of them.
# Needs git, Go and a Redis server.
#
# The program that writes and reads is in test/compat/testdata. Its folder fleet has the tests of turns, in fake time.
#
#   scripts/compat.sh                        run the checks
#   scripts/compat.sh record FORMAT COMMIT   record the fixture of a format, such as 7, with the code of a commit
#
#   HOLDFAST_REDIS_SERVER   server to use instead of redis-server or valkey-server from PATH
#   VERBOSE=1               print the shares of turns
set -euo pipefail

if [ $# != 0 ] && ! [[ $# = 3 && $1 = record && $2 =~ ^[1-9][0-9]*$ ]]; then
  echo "usage: scripts/compat.sh [record FORMAT COMMIT]" >&2
  exit 2
fi
apidiff=golang.org/x/exp/cmd/apidiff@v0.0.0-20261211212107-2c960c75c82f

server=$(command -v "${HOLDFAST_REDIS_SERVER:-redis-server}" || command -v "${HOLDFAST_REDIS_SERVER:-valkey-server}") || {
  echo "missing: a Redis server. Run scripts/test.sh --setup, or set HOLDFAST_REDIS_SERVER" >&2
  exit 1
}
[[ $server = /* ]] || server=$PWD/$server
cd "$(dirname "${BASH_SOURCE[0]}")/.."
root=$PWD
source scripts/releases.sh
sources=$root/test/compat/testdata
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

# share_dependencies raises a commit's dependencies to the versions of this tree. Both then
# use the same entries of the build cache, which saves compiling go-redis and SQLite again.
share_dependencies() {
  go list -C "$root" -deps -f '{{with .Module}}{{if not .Main}}-require={{.Path}}@{{.Version}}{{end}}{{end}}' ./fence modernc.org/sqlite |
    sort -u | xargs go mod edit -C "$1"
  find "$root" -maxdepth 4 -name .cache -prune -o \( -name go.sum -o -name go.work.sum \) -exec cat {} + >>"$1/go.work.sum"
}

# tree prints the directory of a version: "new" for the working tree, or "old" for the commit.
tree() { if [ "$1" = new ]; then echo "$root"; else echo "$tmp/old"; fi; }

# build_old builds the program against commit $1, from the files of the formats up to $2 and the given other files.
build_old() {
  local commit=$1 format=$2 n
  shift 2
  unpack "$commit" old
  share_dependencies old
  mkdir old.src
  cp "$@" old.src
  for ((n = 1; n <= format; n++)); do
    cp "$sources/format$n.go" old.src
  done
  go build -C old -o "$tmp/old.program" "$tmp/old.src"/*.go
}

# start_server starts an empty server, which ends with the current check, and sets addr and db.
start_server() {
  local dir port pid
  dir=$(mktemp -d "$tmp/server.XXXXXX")
  db=$dir/sqlite.db
  for _ in 1 2 3; do # another process may take the port first
    port=$(./old.program port)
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

# changelog_names prints the names in backticks in the column "removed" or "changed" of the changelog's section Unreleased.
changelog_names() {
  awk -F '|' '
    /^## / { unreleased = ($0 ~ /^## \[Unreleased\]/) }
    !/^ *\|/ { listed = 0 }
    unreleased && $2 ~ /^ (removed|changed) $/ { listed = 1 }
    listed { n = split($2, spans, "`"); for (i = 2; i < n; i += 2) print spans[i] }' "$root/CHANGELOG.md"
}

# judge reads one break from each line: the names that accept it, separated by commas, and then its description.
# It fails unless the changelog has one of the names of each break.
judge() {
  local names description rc=0
  changelog_names >changelog.names
  while read -r names description; do
    if grep -qxF -e "${names//,/$'\n'}" changelog.names; then
      echo "accepted: $description"
    else
      echo "REFUSED: $description; to accept it, name \`${names//,/\` or \`}\` in the column \"removed\" or \"changed\" under [Unreleased] in CHANGELOG.md"
      rc=1
    fi
  done
  return "$rc"
}

# kept judges the lines that a function prints for the last release, but not for this tree. A line begins with its name.
kept() {
  "$1" old | sort -u >old.lines
  "$1" new | sort -u >new.lines
  [ -s old.lines ] || { echo "$1 printed nothing for the last release"; return 1; }
  echo "$(wc -l <old.lines) compared"
  comm -23 old.lines new.lines | awk '{ print $1, $0 ": removed or changed" }' | judge
}

# module_only prints the types, functions and methods in a directory whose doc comments reserve them for this module.
module_only() {
  awk '
    /^\/\/ Deprecated: For this module only/ { reserved = 1 }
    /^\/\// { next }
    reserved && /^(func|type) / { print }
    { reserved = 0 }' "$1"/*.go |
    sed -E 's/^(func|type) (\(([a-z]+ )?\*?([A-Za-z0-9_]+)[^)]*\) )?([A-Za-z0-9_]+).*/\4.\5/; s/^\.//'
}

# api_breaks prints the incompatible changes of the package with import path $1, for judge. $2 is its directory in the
# last release.
api_breaks() {
  local package=${1##*/} name change
  if ! compgen -G "$root${2#"$(tree old)"}/*.go" >/dev/null; then
    echo "$package package $package: removed"
    return
  fi
  module_only "$2" >module_only.names
  (cd old.aligned && "$root/.cache/tools/apidiff" -w "$tmp/old.api" "$1")
  (cd "$root" && "$root/.cache/tools/apidiff" -incompatible "$tmp/old.api" "$1") |
    sed -E 's/^- //; s/^\(\*([^)]+)\)/\1/' | while IFS= read -r change; do
    name=${change%%[:, ]*}
    # No user can name the type settings, which apidiff reaches through the parameter of holdfast.Option.
    if [[ $change != settings[.:]* && $change != *'method set of *settings:'* ]] && ! grep -qxF -e "$name" -e "${name%%.*}" module_only.names; then
      # Only a member, or a name of the root package, may be written without its package.
      if [[ $name = *.* || $package = holdfast ]]; then printf '%s,' "$name"; fi
      echo "$package.$name $package.$change"
    fi
  done
}

# align_internal moves the internal packages of a tree to where this tree has those of the same names. apidiff tells types apart by
# their import paths, so it would take the move of an alias's target for a break.
align_internal() {
  local new old
  for new in $(cd "$root" && echo internal/{base,conn,engine,feature}/*); do
    old=$(cd "$1" && find internal -name testkit -prune -o -type d -name "${new##*/}" -print)
    if [ -n "$old" ] && [ "$old" != "$new" ]; then
      mkdir -p "$1/${new%/*}"
      mv "$1/$old" "$1/$new"
      find "$1" -name '*.go' -exec sed -i.bak "s|holdfast/$old\"|holdfast/$new\"|" {} +
    fi
  done
}

api() {
  local package dir
  cp -r old old.aligned
  align_internal old.aligned
  GOBIN=$root/.cache/tools go install -race=false "$apidiff"
  go list -C old -e -f '{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}} {{.Dir}}{{end}}' work |
    grep -vE '^[^ ]*/(cmd|examples|integration|internal|test)[/ ]' >packages
  while read -r package dir; do
    api_breaks "$package" "$dir"
  done <packages >breaks
  echo "$(wc -l <packages) packages compared"
  judge <breaks
}

alias_members() { "./$1.program" fields; }

flags() {
  local sub
  for sub in $("./$1.command" --help | sed -n '/^Commands:/,/^$/s/^  \([a-z][a-z-]*\).*/\1/p'); do
    echo "$sub (command)"
    "./$1.command" "$sub" --help | sed -n '/^Flags:/,$p' | grep -oE '^ {2,6}(-[a-zA-Z], )?--[a-z-]+' |
      grep -oE -- '-[a-zA-Z-]+' | sed "s/$/ (flag of $sub)/"
  done
}

# json_fields prints the fields and kinds in a real listing, and the struct tags, which also
# cover optional fields and the other commands.
json_fields() {
  local dir
  "./$1.command" --redis "redis://$addr" ls --all --json | grep -oE '"[a-zA-Z0-9_]+":|"kind":"[^"]*"' |
    sed -E 's/^"kind":"(.*)"$/\1 (kind in ls --json)/; s/^"(.*)":$/\1 (field in ls --json)/'
  for dir in "$(tree "$1")"/{inspect,cmd/holdfast} "$(find "$(tree "$1")/internal" -type d -name checkup)"; do
    find "$dir" -maxdepth 1 -name '*.go' ! -name '*_test.go' ! -name 'demo_*' -exec cat {} + | awk -v dir="${dir##*/}" '
      /struct [{]$/ { owner = ($1 == "type") ? $2 : $1 }
      match($0, /json:"[a-zA-Z0-9_]+/) { print substr($0, RSTART + 6, RLENGTH - 6), "(JSON field of", owner, "in", dir ")" }'
  done
}

json() {
  start_server
  ./old.program write "$addr" "$db"
  kept json_fields
}

# stored has version $1 write every kind of state, and version $2 read it.
stored() {
  start_server
  "./$1.program" write "$addr" "$db"
  "./$2.program" read "$addr" "$db"
}

# mixed runs the last release and this tree on the same names, as in a rolling deploy.
mixed() {
  start_server
  ./old.program mixed "$addr" old new &
  local old=$! rc=0
  ./new.program mixed "$addr" new old || rc=1
  wait "$old"
  return "$rc"
}

# fleet runs clients of the last release and of this tree in one process, in fake time.
fleet() {
  cp -r old old.fleet
  cd old.fleet
  rename_module . release
  write_workspace .
  cp -r "$sources/fleet" .
  go test -race=false -count=1 ./fleet ${VERBOSE:+-v}
}

# fixtures has this tree read the fixture of each format, in fake time. The race detector can crash in fake time: go.dev/issue/78156.
fixtures() { go test -C "$sources" -race=false -count=1; }

# record stores the states of the formats up to $1 with the code of commit $2, and saves them as the fixture of format $1.
record() {
  local fixture=$sources/fixtures/format$1.txt commit
  [ ! -e "$fixture" ] || { echo "$fixture exists. A fixture is recorded once; to replace it, delete it first"; return 1; }
  commit=$(git -C "$root" rev-parse --verify "$2^{commit}")
  build_old "$commit" "$1" "$sources/main.go" "$sources/dump.go"
  start_server
  ./old.program write "$addr" "$db"
  echo "# Recorded with scripts/compat.sh record $1 $commit. Don't edit." >fixture
  ./old.program dump "$addr" "$db" >>fixture
  mv fixture "$fixture"
}

cd "$tmp"
if [ $# != 0 ]; then
  check "$@"
  finished=1
  exit
fi

echo "--- build"
common=()
for file in "$sources"/*.go; do
  [[ ${file##*/} = format*.go || $file = *_test.go ]] || common+=("$file")
done
# Concurrent builds would each compile the dependencies that aren't cached yet, with a gigabyte of memory for go-redis alone.
go build -C "$sources" -o "$tmp/new.program"
build_old "$last_release" "$last_format" "${common[@]}"
for version in new old; do
  go build -C "$(tree "$version")/cmd/holdfast" -o "$tmp/$version.command" .
done

check api
check kept alias_members
check kept flags
check json
check stored new old
check stored old new
check mixed
check fleet
check fixtures
finished=1
