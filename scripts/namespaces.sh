# shellcheck shell=bash
# Sourced by the scripts whose tests need network namespaces: root, user namespaces, or passwordless sudo. It installs what
# they need, and sets flags to what go test needs for them. Elsewhere than on Linux it fails.

# links reports whether this user can create network links in a new namespace.
links() { "$@" ip link add probe type veth 2>/dev/null; }

if [ "$(uname)" != Linux ]; then
  echo "NOT RUN: TESTS WITH NETWORK NAMESPACES: THEY NEED LINUX"
  exit 1
fi
PKGS=. scripts/test.sh --setup -race
if ! command -v ip >/dev/null && command -v apt-get >/dev/null && [ "$(id -u)" = 0 ]; then
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends iproute2 >/dev/null
fi

export GOWORK="$PWD/go.work" CGO_ENABLED=1 # the race detector needs cgo
flags=(-tags verify -v -count=1 -timeout 60m)
if ! links unshare --net && ! links unshare --net --map-root-user && links sudo -n unshare --net; then
  flags+=(-exec "'$PWD/scripts/sudo.sh'")
fi
