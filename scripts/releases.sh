# shellcheck shell=bash disable=SC2034,SC2154
# The last release, and how scripts/compat.sh and scripts/compare.sh build a commit. The caller sets root to the repository's root.

# A full hash, so that it can be fetched.
last_release=496e92c79b95239a77059a3e3cc68393f8cdf66b
# The format that the last release stores: the N of a file test/compat/testdata/formatN.go.
last_format=8

# unpack puts the files of a commit into a new directory.
unpack() {
  if ! git -C "$root" cat-file -e "$1^{commit}" 2>/dev/null && ! git -C "$root" fetch -q origin "$1"; then
    echo "missing: commit $1. Use a clone with the full history (git fetch --unshallow)" >&2
    return 1
  fi
  mkdir "$2"
  git -C "$root" archive "$1" | tar x -C "$2"
}

# rename_module gives the library in a directory another module path, so that one program can link it beside this tree.
rename_module() {
  find "$1" -name '*.go' -exec sed -i.bak "s|\"github.com/holdfast-go/holdfast|\"$2|" {} +
  { echo "module $2"; head -n 1 "$root/go.work"; } >"$1/go.mod"
}

# write_workspace writes a go.work into the current directory. It has the modules of this tree, and the given directories.
write_workspace() {
  sed -E "s#(^[[:space:]]|=> )\.#\1$root/.#" "$root/go.work" >go.work
  go work use "$@"
}
