#!/bin/sh
# Runs a script that boots disposable Debian hosts: containers with systemd as PID 1, on a network that leads nowhere else.
# Needs root.
#
#   hosts.sh              builds their root file systems in tests/.cache/hosts, unless they are up to date
#   hosts.sh DIR SCRIPT   also runs SCRIPT in DIR, kills the hosts, and exits as SCRIPT did
#
# SCRIPT gets the repository in MUSTER_LAB_SOURCE, and these functions. The hosts see DIR/shared as /mnt.
#
#   boot N [ganeti]       boots nodeN at 192.0.2.1N: Debian with QEMU, and optionally with Ganeti. Its files survive a halt
#   on N COMMAND          runs a line of shell as root on nodeN
#   halt N                shuts nodeN down through systemd
#   wait_for COMMAND...   repeats a command until it succeeds
set -eu
umask 022
top=$(cd "$(dirname "$0")/../.." && pwd)
cache=$top/tests/.cache/hosts
release=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
base=systemd-sysv,dbus,iproute2,procps,curl,ca-certificates,sudo,openssl,bash-completion,qemu-system-x86,qemu-utils,ovmf
stamp="$release $base"

# Ganeti's packages are only downloaded: `boot` installs them.
build() {
    echo "Building Debian hosts (a download of 150 MB) ..."
    rm -rf --one-file-system "$cache.new"
    mkdir "$cache.new"
    # shellcheck disable=SC2016 # mmdebstrap passes the root directory to its hooks as $1.
    unshare --mount --pid --fork --kill-child --mount-proc \
        mmdebstrap --quiet --mode=root --variant=apt --dpkgopt=force-unsafe-io --include="$base" \
        --customize-hook='mkdir -p "$1/opt/ganeti/partial"
            APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get -qq -o "Dir::Cache::Archives=$1/opt/ganeti" -o APT::Sandbox::User=root \
                --download-only install ganeti' \
        "$release" "$cache.new/root"
    echo "$stamp" >"$cache.new/stamp"
    rm -rf --one-file-system "$cache"
    mv "$cache.new" "$cache"
}

wait_for() {
    deadline=$(($(date +%s) + 180))
    until "$@"; do
        [ "$(date +%s)" -lt "$deadline" ] || {
            echo "timed out waiting for: $*" >&2
            exit 1
        }
        sleep 0.5
    done
}

init_of() {
    pgrep -x systemd -P "$(cat "node$1/nspawn")"
}

on() {
    nsenter --all --target "$(init_of "$1")" env -i HOME=/root PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin \
        DEBIAN_FRONTEND=noninteractive bash -e -o pipefail -c "cd; $2"
}

has_booted() {
    init_of "$1" >/dev/null && on "$1" 'systemctl is-system-running' 2>/dev/null | grep -q -x -e running -e degraded
}

boot() {
    host=$PWD/node$1
    if [ ! -d "$host" ]; then
        mkdir "$host" "$host/upper" "$host/work" "$host/root"
        mount -t overlay -o "lowerdir=$cache/root,upperdir=$host/upper,workdir=$host/work" none "$host/root"
        echo "node$1" >"$host/root/etc/hostname"
        printf '127.0.0.1 localhost\n127.0.1.1 node%s\n' "$1" >"$host/root/etc/hosts"
        : >"$host/root/etc/resolv.conf"
        printf '[Match]\nName=host0\n[Network]\nAddress=192.0.2.1%s/24\nLinkLocalAddressing=no\n' "$1" \
            >"$host/root/etc/systemd/network/10-lab.network"
        systemctl --quiet --root="$host/root" enable systemd-networkd
    fi
    group=$(mktemp -d "/sys/fs/cgroup/node$1.XXXXXX")
    (
        echo 0 >"$group/cgroup.procs"
        exec systemd-nspawn --boot --directory="$host/root" --machine="node$1" --register=no --keep-unit --console=pipe \
            --resolv-conf=off --timezone=off --link-journal=no --network-bridge=lab0 --bind="$PWD/shared:/mnt"
    ) </dev/null >>"$host/console" 2>&1 &
    echo $! >"$host/nspawn"
    wait_for has_booted "$1"
    wait_for on "$1" "ip -o address show up | grep 192.0.2.1$1 >/dev/null"
    if [ "${2-}" = ganeti ]; then on "$1" 'apt-get -qq -y install /opt/ganeti/*.deb' >"$host/ganeti.log" 2>&1; fi
}

has_halted() {
    ! init_of "$1" >/dev/null
}

halt() {
    on "$1" 'systemctl --no-block poweroff' || true
    wait_for has_halted "$1"
    wait "$(cat "node$1/nspawn")" || true
}

# Inside the lab's own namespaces.
if [ "${1-}" = --inside ]; then
    mount -t tmpfs -o mode=755 tmpfs /run
    mount -t sysfs sysfs /sys
    mount -t cgroup2 none /sys/fs/cgroup
    ip link add lab0 type bridge
    ip link set lab0 up
    export MUSTER_LAB_SOURCE="$top"
    # shellcheck disable=SC1090 # The caller names it.
    . "$2"
    exit
fi

[ "$(id -u)" = 0 ] || {
    echo "cannot boot Debian hosts: run tests/guest/hosts.sh as root" >&2
    exit 1
}
mkdir -p "$(dirname "$cache")"
exec 9>"$cache.lock"
flock 9
[ "$(cat "$cache/stamp" 2>/dev/null)" = "$stamp" ] || build
exec 9>&-
[ $# -gt 0 ] || exit 0

script=$(realpath "$2")
cd "$1"
mkdir -p shared
# The hosts' control groups go below this process's own, and are removed afterwards.
unified=$(findmnt -n -t cgroup2 -o TARGET | head -n 1)
lab=$(mktemp -d "${unified:?there is no cgroup2 hierarchy}$(sed -n 's/^0:://p' /proc/self/cgroup)/muster-lab.XXXXXX")
trap 'find "$lab" -depth -type d -exec rmdir {} +' EXIT
trap 'exit 1' HUP INT TERM
(
    echo 0 >"$lab/cgroup.procs"
    exec timeout --signal=KILL "${MUSTER_LAB_LIMIT:-900}" unshare --mount --net --cgroup --pid --fork --kill-child --mount-proc \
        "$top/tests/guest/hosts.sh" --inside "$script"
)
