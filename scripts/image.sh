#!/usr/bin/env bash
# Builds a container image from this machine's redis-server, so that integration/containers
# can run without a registry. Nothing is pulled.
#
#   scripts/image.sh [tag]   (holdfast-test/redis:local)
#
# Needs docker, and redis-server and busybox (static) in PATH.
set -euo pipefail
tag=${1:-holdfast-test/redis:local}
server=$(command -v "${HOLDFAST_REDIS_SERVER:-redis-server}")
busybox=$(command -v busybox)

root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
mkdir -p "$root"/{bin,data,tmp,usr/local/bin}
chmod 1777 "$root/tmp"
cp -L "$busybox" "$root/bin/busybox"
for tool in sh cat kill sleep; do
  ln -s busybox "$root/bin/$tool"
done
cp -L "$server" "$root/usr/local/bin/redis-server"
# Copy the server's shared libraries to the same paths. The image has no ld.so.cache, so the loader is told their directories.
libraries=$(ldd "$server" | grep -o '/[^ ]*\.so[^ ]*' | sort -u)
while read -r lib; do
  install -D "$lib" "$root$lib"
done <<<"$libraries"
directories=$(xargs -n 1 dirname <<<"$libraries" | sort -u | paste -s -d :)
tar -C "$root" -c . | docker import \
  -c 'ENV PATH=/usr/local/bin:/bin' -c "ENV LD_LIBRARY_PATH=$directories" -c 'WORKDIR /data' \
  -c 'CMD ["redis-server","--save","","--protected-mode","no"]' - "$tag" >/dev/null
echo "$tag"
