#!/usr/bin/env bash
# Runs a test binary as root, for go test -exec. It passes the variables that the tests and their go commands need as
# arguments of env, because sudo resets the environment, and some versions ignore -E.
set -euo pipefail

variables=("PATH=$PATH:/usr/sbin:/sbin") # for ip and tc
for name in $(compgen -e); do
  case $name in
    HOLDFAST_* | HOME | TMPDIR | CGO_ENABLED | GOFLAGS | GOWORK | GOCACHE | GOMODCACHE | GOPATH | GOTOOLCHAIN | GORACE | GOGC | GOMEMLIMIT) variables+=("$name=${!name}") ;;
  esac
done
exec sudo -n env "${variables[@]}" "$@"
