#!/usr/bin/env bash
# Builds every published module for other platforms, and runs the tests that are named TestWindows… under Wine.
# Installs Wine and MinGW with apt-get if they are missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
source scripts/modules.sh
GOFLAGS="$(go env GOFLAGS) -race=false"
export GOFLAGS
source scripts/goflags.sh

for platform in windows/amd64 darwin/arm64 linux/arm64 linux/386; do
  echo "--- build for $platform"
  for dir in . "${nested[@]}"; do
    GOOS=${platform%/*} GOARCH=${platform#*/} go build -C "$dir" -o /dev/null ./...
  done
done

if ! command -v wine >/dev/null || ! command -v x86_64-w64-mingw32-gcc >/dev/null; then
  as_root=(env DEBIAN_FRONTEND=noninteractive)
  [ "$(id -u)" = 0 ] || as_root=(sudo -n "${as_root[@]}")
  "${as_root[@]}" apt-get update -qq
  "${as_root[@]}" apt-get install -qq -y --no-remove --no-install-recommends wine wine64 gcc-mingw-w64-x86-64-win32 >/dev/null
fi

# The overrides keep Wine from downloading anything.
export WINEPREFIX=$PWD/.cache/wine WINEDEBUG=-all WINEDLLOVERRIDES="mscoree=;mshtml="
trap 'wineserver -k || true' EXIT # it may have exited
random=$WINEPREFIX/drive_c/windows/system32/bcryptprimitives.dll
if [ ! -e "$random" ]; then
  mkdir -p "$WINEPREFIX"
  wineboot -i
fi
if [ ! -e "$random" ]; then # Go's runtime takes its random bytes from this library, which Wine 8 lacks
  x86_64-w64-mingw32-gcc -shared -o "$random" -x c - -lbcrypt <<'SOURCE'
#include <windows.h>
#include <bcrypt.h>
__declspec(dllexport) BOOL WINAPI ProcessPrng(PBYTE buffer, SIZE_T size) {
  return BCryptGenRandom(NULL, buffer, (ULONG)size, BCRYPT_USE_SYSTEM_PREFERRED_RNG) == 0;
}
SOURCE
fi

echo "--- test under Wine"
GOOS=windows GOARCH=amd64 go test -exec wine -count=1 -timeout 5m -v -run '^TestWindows' ./cmd/holdfast ./holdfasttest
