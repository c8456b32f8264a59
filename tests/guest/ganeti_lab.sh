#!/bin/bash
# Runs a command beside a real Ganeti of one node, from Debian's packages. Needs root and mmdebstrap.
#
#   ganeti_lab.sh                            builds the system in tests/.cache, and fetches Ganeti's 3.x sample configurations
#   ganeti_lab.sh DIR COMMAND [ARGUMENT...]  also runs the command in an overlay of that system, mounted on DIR
#
# The lab has its own mounts, processes, host name and network, and no device leads out of that network. It sees the
# repository, its fixtures and CARGO_TARGET_DIR read-only. ganeti_setup.sh describes the cluster. GANETI_RELEASE selects
# another Debian release than this machine's: bookworm has Ganeti 3.0, and trixie 3.1.
set -eu
umask 022
top=$(cd "$(dirname "$0")/../.." && pwd)
release=${GANETI_RELEASE:-$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)}
base=$top/tests/.cache/ganeti-$release
samples=$top/tests/.cache/ganeti-samples
stamp=$(sed -n '/^build() {/,/^}/p' "$0" | sha256sum)

build() {
    echo "Building a system with Ganeti (600 MB) ..."
    rm -rf --one-file-system "$base.new"
    unshare -m -p -f -u --mount-proc mmdebstrap --quiet --mode=root --variant=apt --dpkgopt=force-unsafe-io \
        --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
        --include=ganeti,qemu-system-x86,qemu-utils,openssh-server,socat,iproute2,procps \
        --include=linux-image-cloud-amd64,initramfs-tools,busybox,udev,zstd "$release" "$base.new"
    echo "$stamp" >"$base.new/stamp"
    rm -rf --one-file-system "$base"
    mv "$base.new" "$base"
}

# The test suite in Debian 12 has no sample that is newer than 2.16.
fetch_samples() (
    work=$samples.new
    rm -rf "$work"
    mkdir -p "$work/lists/partial" "$work/empty" "$work/out"
    cd "$work"
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian trixie main" >sources.list
    apt=(apt-get -qq -o APT::Sandbox::User=root -o Debug::NoLocking=1 -o "Dir::Etc::sourcelist=$work/sources.list"
        -o "Dir::Etc::sourceparts=$work/empty" -o "Dir::State::lists=$work/lists" -o "Dir::Cache=$work")
    "${apt[@]}" update
    "${apt[@]}" download ganeti-testsuite
    dpkg-deb -x ganeti-testsuite_*.deb .
    mv usr/share/ganeti/testsuite/test/data/cluster_config_*.json out
    mv out "$samples"
    rm -rf "$work"
)

if [ "${1-}" != --inside ]; then
    mkdir -p "$top/tests/.cache"
    exec 9>"$samples.lock"
    flock 9
    [ "$(cat "$base/stamp" 2>/dev/null)" = "$stamp" ] || build
    [ -d "$samples" ] || fetch_samples
    exec 9>&-
    [ $# -gt 0 ] || exit 0
    # The kernel ends every process of the lab together with the first one.
    exec timeout -s KILL 1500 unshare -m -n -p -u -i --kill-child --propagation private "$0" --inside "$@"
fi

cd "$2"
shift 2
mount -t tmpfs tmpfs .
cd "$PWD"
mkdir upper work root
mount -t overlay overlay -o "lowerdir=$base,upperdir=upper,workdir=work" root
hostname node1.lab.test
ip link set lo up
ip link add br0 address 02:00:00:00:00:10 type bridge
ip addr add 192.0.2.10/24 dev br0
ip link set br0 up
mount -t proc proc root/proc
mount -t sysfs -o ro sysfs root/sys
mount -t tmpfs -o mode=755 tmpfs root/run
mount -t tmpfs -o mode=755 tmpfs root/dev
mkdir root/dev/{net,pts,shm} root/run/lock
for device in null zero random urandom tty net/tun; do cp -a "/dev/$device" "root/dev/$device"; done
mount -t devpts -o newinstance,ptmxmode=666 devpts root/dev/pts
ln -s pts/ptmx root/dev/ptmx
ln -s /proc/self/fd root/dev/fd
for shared in "$top" "$(realpath "$top/tests/.cache")" ${CARGO_TARGET_DIR:+"$CARGO_TARGET_DIR"}; do
    mkdir -p "root$shared"
    mount --bind -o ro "$shared" "root$shared"
done
# The shell stays as process 1, which reaps the daemons' children.
# shellcheck disable=SC2016 # The inner shell expands the variables.
exec chroot root env -i HOME=/root LANG=C.UTF-8 PATH=/usr/sbin:/usr/bin MUSTER_LAB=/tmp \
    bash -c '"$0" </dev/null && "$@"; exit $?' "$top/tests/guest/ganeti_setup.sh" "$@"
