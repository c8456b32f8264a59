#!/bin/sh
# Unpacks Ganeti's own tests and tools, and Prometheus, into tests/.cache/ganeti.
set -eu
htools=$(apt-cache pkgnames ganeti-htools- | sort | tail -n 1)
[ -n "$htools" ] || {
    echo "cannot find the package ganeti-htools: run apt-get update" >&2
    exit 1
}
# Only Debian 12's build needs the old PCRE, and later releases lack it.
# shellcheck disable=SC2046 # It is a list.
exec "$(dirname "$0")/../unpack.sh" ganeti ganeti-testsuite "ganeti-${htools#ganeti-htools-}" "$htools" prometheus \
    $(apt-cache pkgnames libpcre3 | grep -x libpcre3)
