#!/bin/sh
# Runs a cluster of a released commit, and writes what the upgrade tests need of it to tests/releases/COMMIT:
#
#   state.tar.xz    the directories of all hosts after a power failure, a backup, and a client certificate
#   listings.json   what each --json listing printed
#   interface.txt   the release's interface, one item a line
#   sister/         the state and listings of a second cluster, which runs QEMU
#
#   tests/releases/record.sh COMMIT NETWORK
#
# NETWORK is the first three numbers of the hosts' loopback addresses. Each release has its own: 127.62.1, 127.62.2, ...
set -eu
cd "$(dirname "$0")/../.."
[ $# = 2 ] || {
    echo "usage: tests/releases/record.sh COMMIT NETWORK" >&2
    exit 2
}
tests/groups/prepare.sh tools python qemu restic
release=$(tests/releases/build.sh "$1")
# In namespaces of its own, the recording has neither this machine's name nor this user's.
exec unshare --map-root-user --uts --mount tests/.cache/venv/bin/python tests/releases/record.py \
    --source "$release" --programs "$release/bin" --network "$2" --directory /tmp/muster-release \
    --host-name recorded --out "tests/releases/$1"
