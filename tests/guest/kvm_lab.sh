#!/bin/sh
# Two Debian 13 hosts with their own kernel, udev, systemd and /dev/kvm, on a machine that needs no KVM: QEMU's emulator
# provides AMD SVM, so the hosts can load kvm_amd. Everything is in tests/.cache/kvm.
#
#   kvm_lab.sh build            builds the hosts' root file system, unless it is up to date. Only this needs root
#   kvm_lab.sh up               boots both hosts, installs this build's packages, and creates a cluster; skips what is done
#   kvm_lab.sh on N [COMMAND]   runs a line of shell, or standard input, as root on nodeN
#   kvm_lab.sh cut N            cuts nodeN's power. Its page cache is lost, but not what its disk has accepted
#   kvm_lab.sh boot N [CPUS]    powers nodeN on, and waits for systemd
#   kvm_lab.sh down             cuts both, and deletes their disks
#   kvm_lab.sh around COMMAND   runs a command on this machine while two fresh hosts are up
#
# nodeN has 192.0.2.1N on the bridge br0, whose port eth0 is cabled to the other host, and an empty /dev/vdb. eth1 only
# carries SSH from this machine's loopback address. Both CPUs have the same model name, but only node1's has SHA.
# node2 also has an IOMMU, and a disk to pass through at 00:10.0.
#
# A UEFI guest under KVM aborts the emulator, and with it the host.
set -eu
umask 022
PATH=$PATH:/usr/sbin:/sbin
top=$(cd "$(dirname "$0")/../.." && pwd)
lab=$top/tests/.cache/kvm
image=$lab/image
programs=${MUSTER_BIN:-${CARGO_TARGET_DIR:-$top/target}/debug}
first_port=${MUSTER_LAB_PORT:-22810}
boot_limit=1200
stamp=$(sed -n '/^build() (/,/^)/p' "$0" | sha256sum)

build() (
    echo "Building Debian 13 hosts (a download of 250 MB) ..."
    rm -rf --one-file-system "$image.new"
    mkdir "$image.new"
    cd "$image.new"
    ssh-keygen -q -t ed25519 -N '' -C lab -f key
    # shellcheck disable=SC2016 # mmdebstrap passes the root directory to its hooks as $1.
    unshare --mount --pid --fork --kill-child --mount-proc \
        mmdebstrap --quiet --mode=root --variant=apt --dpkgopt=force-unsafe-io \
        --dpkgopt='path-exclude=/usr/share/locale/*/*' \
        --include=linux-image-amd64,initramfs-tools,zstd,systemd-sysv,udev,dbus,kmod,e2fsprogs,openssh-server \
        --include=iproute2,iputils-ping,socat,procps,ca-certificates,lvm2,swtpm,nftables,qemu-system-x86,qemu-utils \
        --setup-hook='mkdir -p "$1/etc/initramfs-tools/conf.d" "$1/usr/share/initramfs-tools/modules.d"
            printf "MODULES=list\nRESUME=none\nFSTYPE=ext4\n" >"$1/etc/initramfs-tools/conf.d/lab"
            printf "virtio_pci\nvirtio_blk\next4\n" >"$1/usr/share/initramfs-tools/modules.d/lab"' \
        trixie root
    # The power is cut, so packages must be installed safely from here on.
    sed -i /force-unsafe-io/d root/etc/dpkg/dpkg.cfg.d/99mmdebstrap
    echo '/dev/vda / ext4 discard,errors=remount-ro 0 1' >root/etc/fstab
    printf '127.0.0.1 localhost\n192.0.2.11 node1\n192.0.2.12 node2\n' >root/etc/hosts
    # The kernel's command line has the host name.
    rm -f root/etc/hostname root/var/lib/dbus/machine-id
    : >root/etc/machine-id
    : >root/etc/resolv.conf
    install -D -m 600 key.pub root/root/.ssh/authorized_keys
    net=root/etc/systemd/network
    printf '[NetDev]\nName=br0\nKind=bridge\n[Bridge]\nVLANFiltering=yes\n' >$net/br0.netdev
    printf '[Match]\nName=eth0\n[Network]\nBridge=br0\n[BridgeVLAN]\nPVID=1\nEgressUntagged=1\n[BridgeVLAN]\nVLAN=100\n' \
        >$net/eth0.network
    printf '[Match]\nName=eth1\n[Network]\nAddress=10.0.2.15/24\nLinkLocalAddressing=no\n' >$net/eth1.network
    for n in 1 2; do
        printf '[Match]\nName=br0\nHost=node%s\n[Network]\nAddress=192.0.2.1%s/24\nLinkLocalAddressing=no\n' $n $n \
            >$net/br0-node$n.network
    done
    chroot root systemctl --quiet --root=/ enable systemd-networkd.service
    chroot root systemctl --quiet --root=/ mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer \
        e2scrub_all.timer e2scrub_reap.service fstrim.timer ldconfig.service getty-static.service serial-getty@.service
    cp root/boot/vmlinuz-* vmlinuz
    cp root/boot/initrd.img-* initrd
    mke2fs -q -t ext4 -L root -d root root.raw 8G >/dev/null
    rm -rf --one-file-system root
    echo "$stamp" >stamp
    down
    rm -rf "$image"
    mv "$image.new" "$image"
)

on() {
    n=$1
    shift
    # A key exchange takes seconds under emulation, so commands share one connection.
    ssh -F none -i "$image/key" -p $((first_port + n)) -o BatchMode=yes -o LogLevel=error -o ConnectTimeout=90 \
        -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o KexAlgorithms=curve25519-sha256 \
        -o ControlMaster=auto -o "ControlPath=$lab/node$n/ssh" -o ControlPersist=600 -o ServerAliveInterval=20 \
        root@127.0.0.1 "${*:-bash -s}"
}

is_on() {
    grep -qsF "$lab/node$1/pid" "/proc/$(cat "$lab/node$1/pid" 2>/dev/null || echo none)/cmdline"
}

power_on() {
    ! is_on "$1" || return 0
    host=$lab/node$1
    if [ ! -d "$host" ]; then
        mkdir "$host"
        qemu-img create -q -f qcow2 -F raw -b "$image/root.raw" "$host/root.qcow2"
        truncate -s 4G "$host/spare.raw" "$host/passed.raw"
    fi
    rm -f "$host/cable" "$host/ssh"
    cc -O2 -shared -fPIC -Wl,-z,now -o "$host/inject_once.so" "$top/tests/guest/inject_once.c"
    cpu=EPYC,+svm,+npt
    more=
    if [ "$1" = 2 ]; then
        cpu=$cpu,-sha-ni
        more="-device intel-iommu,intremap=on
            -device virtio-blk-pci,drive=passed,addr=10.0,disable-legacy=on,iommu_platform=on"
    fi
    # Datagrams, unlike a stream, need no reconnection when the other host comes back.
    cable=local.type=unix,local.path=$host/cable,remote.type=unix,remote.path=$lab/node$((3 - $1))/cable
    # shellcheck disable=SC2086 # $more has several words.
    "$("$top/tests/guest/qemu10.sh")/bin/qemu-system-x86_64" -nodefaults -display none -daemonize -D "$host/crash.log" \
        -accel tcg,thread=single -plugin "$host/inject_once.so" -smp "${2:-1}" \
        -drive "if=none,id=passed,format=raw,file=$host/passed.raw" $more \
        -pidfile "$host/pid" -machine q35 -cpu "$cpu" -m 2G -kernel "$image/vmlinuz" -initrd "$image/initrd" \
        -append "root=/dev/vda console=ttyS0 quiet systemd.hostname=node$1 net.ifnames=0 mitigations=off tsc=reliable \
            no_timer_check cryptomgr.notests nowatchdog norandmaps nokaslr init_on_alloc=0 audit=0 intel_iommu=on iommu=pt \
            initcall_blacklist=ftrace_check_for_weak_functions,trace_eval_init,tracer_init_tracefs,slab_sysfs_init \
            systemd.ssh_auto=no systemd.default_timeout_start_sec=900" \
        -chardev "file,id=console,path=$host/console,append=on" -serial chardev:console -device virtio-rng-pci \
        -drive "if=virtio,format=qcow2,discard=unmap,file=$host/root.qcow2" \
        -drive "if=virtio,format=raw,discard=unmap,file=$host/spare.raw" \
        -netdev "dgram,id=cable,$cable" -device "virtio-net-pci,netdev=cable,mac=52:54:00:00:00:1$1,romfile=" \
        -netdev "user,id=ssh,restrict=on,ipv6=off,hostfwd=tcp:127.0.0.1:$((first_port + $1))-:22" \
        -device virtio-net-pci,netdev=ssh,romfile= >"$host/qemu.log" 2>&1 9>&- || {
        cat "$host/qemu.log" >&2
        exit 1
    }
}

wait_for_boot() {
    deadline=$(($(date +%s) + boot_limit))
    until on "$1" 'systemctl is-system-running --wait' </dev/null 2>/dev/null | grep -q -x -e running -e degraded; do
        if ! is_on "$1" || [ "$(date +%s)" -ge "$deadline" ]; then
            echo "node$1 did not boot: see $lab/node$1" >&2
            exit 1
        fi
        sleep 2
    done
}

cut_power() {
    while is_on "$1"; do
        kill -KILL "$(cat "$lab/node$1/pid")" 2>/dev/null || true
        sleep 0.2
    done
}

down() {
    cut_power 1
    cut_power 2
    rm -rf "$lab/node1" "$lab/node2" "$lab/files"
}

# Collects the packages and the OS definitions `guest` and `tiny`.
collect() {
    files=$lab/files
    rm -rf "$files"
    mkdir -p "$files/tiny"
    "$top/deploy/package.sh" --programs "$programs" --out "$files" >/dev/null
    "$top/tests/guest/build.sh"
    cp -R "$top/tests/.cache/guest" "$files/"
    cc -m32 -O1 -ffreestanding -fno-pic -no-pie -nostdlib -static \
        -Wl,-N,-Ttext=0x100000,--build-id=none,--no-warn-rwx-segments -o "$files/tiny/kernel" "$top/tests/guest/tiny.c"
    echo 'kernel = "kernel"' >"$files/tiny/os.toml"
}

install_on() {
    wait_for_boot "$1"
    tar -C "$lab/files" -cf - . | on "$1" 'set -e; rm -rf /root/files; mkdir /root/files; cd /root/files
        tar --no-same-owner -xf -
        DEBIAN_FRONTEND=noninteractive dpkg -i muster*.deb >/dev/null
        cp -R guest tiny /srv/muster/os/
        sync'
}

create_cluster() {
    on 1 'gnt-cluster init --address 192.0.2.11 lab' </dev/null
    on 1 'gnt-node token create' </dev/null | on 2 'muster-noded join --token-file /dev/stdin'
    on 1 'gnt-node add node2' </dev/null
}

up() {
    power_on 1
    power_on 2
    build=$(stat -c '%n %Y %s' "$programs"/gnt "$programs"/muster-noded "$programs"/muster-masterd "$top/tests/guest/tiny.c" |
        sha256sum)
    if [ "$(cat "$lab/files/build" 2>/dev/null)" != "$build" ]; then
        collect
        install_on 1 &
        install_on 2
        wait $!
        [ -e "$lab/node1/has-cluster" ] || create_cluster
        touch "$lab/node1/has-cluster"
        echo "$build" >"$lab/files/build"
    fi
    wait_for_boot 1
    wait_for_boot 2
}

case ${1-}:${2-} in
build:)
    mkdir -p "$lab"
    exec 9>"$lab.lock"
    flock 9
    [ "$(cat "$image/stamp" 2>/dev/null)" = "$stamp" ] || build
    ;;
up:) up ;;
on:[12]) shift && on "$@" ;;
cut:[12]) cut_power "$2" ;;
boot:[12]) power_on "$2" "${3:-1}" && wait_for_boot "$2" ;;
down:) down ;;
around:?*)
    shift
    trap down EXIT
    trap 'exit 1' HUP INT TERM
    down
    up
    # A signal would not interrupt a command in the foreground.
    "$@" &
    trap 'kill $!; exit 1' HUP INT TERM
    wait $!
    ;;
*)
    echo "usage: tests/guest/kvm_lab.sh build | up | on N [COMMAND] | cut N | boot N [CPUS] | down | around COMMAND" >&2
    exit 2
    ;;
esac
