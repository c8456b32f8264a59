#!/bin/sh
# Runs a command as a new user would: on a Debian system that has a C compiler, Rust and nothing else, and without root.
#
#   tests/bare.sh deploy/quickstart.sh
#   tests/bare.sh --root deploy/test.sh     as its root, who can install packages
#
# The system is made anew from Debian's packages, of this host's release, and is read-only but for root. This checkout, Cargo's and rustup's
# directories are this host's own, under the same names: what the command builds here counts as built afterwards. Processes that
# it leaves behind end with it. For root, who may make such a system.
set -eu
cd "$(dirname "$0")/.."
top=$PWD
cargo=${CARGO_HOME:-$HOME/.cargo}
rustup=${RUSTUP_HOME:-$HOME/.rustup}
user=1000

# The second half, in namespaces of its own: puts the system together and becomes the user.
if [ "${1-}" = --inside ]; then
    root=$2
    as_root=$3
    shift 3
    mount --bind "$root" "$root"
    for dir in /tmp /var/tmp; do mount -t tmpfs -o mode=1777 tmpfs "$root$dir"; done
    mount -t proc proc "$root/proc"
    for dir in /dev /sys /etc/ssl/certs "$cargo" "$rustup" "$top"; do
        mkdir -p "$root$dir"
        mount --rbind "$dir" "$root$dir"
    done
    cp /etc/resolv.conf "$root/etc/resolv.conf"
    [ ! -e "$cargo/bin/cargo-nextest" ] || mount --bind /dev/null "$root$cargo/bin/cargo-nextest"
    cache=$root${XDG_CACHE_HOME:-$HOME/.cache}
    mkdir -p "$cache" "$root/old"
    mount -t tmpfs tmpfs "$cache"
    # Below a chroot, the command could not create user namespaces.
    pivot_root "$root" "$root/old"
    hash -r
    umount --lazy /old
    cd "$top"
    [ -z "$as_root" ] || exec "$@"
    mount -o remount,bind,ro /
    exec unshare --user --map-user=$user --map-group=$user "$@"
fi

as_root='' variant=essential
if [ "${1-}" = --root ]; then
    as_root=1 variant=apt
    shift
fi
[ $# -gt 0 ] || {
    echo "usage: tests/bare.sh [--root] COMMAND ..." >&2
    exit 2
}
[ "$(id -u)" = 0 ] || {
    echo "tests/bare.sh: this needs root: it makes a system of its own to run the command in" >&2
    exit 1
}
command -v mmdebstrap >/dev/null || deploy/prepare.sh install mmdebstrap
root=$(mktemp -d)
trap 'rm -rf --one-file-system "$root"' EXIT
trap 'exit 1' HUP INT TERM
release=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
mmdebstrap --quiet --variant=$variant --include=gcc,libc6-dev,mount "$release" "$root"
chmod 755 "$root"
unshare --mount --pid --fork --kill-child tests/bare.sh --inside "$root" "$as_root" "$@"
