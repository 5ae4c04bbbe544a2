# shellcheck shell=bash disable=SC2034,SC2154
# The releases, and how scripts/compat.sh and scripts/compare.sh build them. The caller sets root to the repository's root.

# Every release, oldest first. Full hashes, so that they can be fetched.
releases=(
  9a3b61f5684640434cc1888b9d2939a2b45095fa
  f454777ca136fe82e95c5c15b5ab2f06fe5e0882
  bdda5fd5cf384eafb3f924fdf993d91212b6c32d
  67c073e044420f976af76990b32c4ba50148439a
  c9a80e6e54d6048a6a0b7b926c97395b3f482bde
  d2e41a756e50a0c19b23da85b377ffba598ca250
  ccab88759300e03c5c1cd6ecd64fbb984097d48a
  8b24ce36dbcb526c26d7aeb16351112aabe920e0
  ed66b60f8822ff0d4b2b8c18f5425dc8cd8d95af
  dfcf9d1d39361f67ac2577bb5f595b5c9d0c912d
  6dead38a5c874d33a5b89017dce02d76b2edd96f
  63fd9dd569cbfac5b3e66db0f486faaf6e6e3566
  fa9611110873393e960deeb6595036fc2b8f026c
  0efede42552281637d7192ff8eb1e47ac6891e96
  dd7bfea03bd3291867d56e16c8dba5daaf959639
  dddfcc41c727823244e65a5741817b916ffa7ccd
  ce867d89bd48ea20528e6f873defbdef90149943
)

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
