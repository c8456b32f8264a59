#!/bin/sh
# Runs the quickstart with the Debian guest of the labs, and then the ssh command that it prints. Needs root and a finished
# build: everything runs in a network namespace that has only a loopback interface.
set -eu
cd "$(dirname "$0")/.."
[ "${1-}" = --inside ] || exec unshare --net tests/quickstart-image.sh --inside
ip link set lo up

dir=$(mktemp -d /tmp/muster-XXXXXX)
chmod 755 "$dir"
clean_up() {
    "${CARGO_TARGET_DIR:-target}/debug/muster-devcluster" down --dir "$dir/cluster" >/dev/null || true
    rm -rf "$dir"
}
trap clean_up EXIT
trap 'exit 1' HUP INT TERM

deploy/quickstart.sh --qemu --image tests/.cache/debian/debian.qcow2 "$dir/cluster" >"$dir/log" 2>&1 </dev/null || {
    tail -n 40 "$dir/log" >&2
    exit 1
}
command=$(tail -n 1 "$dir/log")
name=$(sh -c "$command sudo hostname" </dev/null)
[ "$name" = web3 ] || {
    echo "expected the host name web3 from \"$command\", got \"$name\"" >&2
    exit 1
}
echo "Logged in with:$command"
