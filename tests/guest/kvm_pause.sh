#!/bin/sh
# Measures the pause of a mirrored guest's migration, and that of bare QEMU, in turns on the hosts of kvm_lab.sh.
#
#   kvm_pause.sh [ROUNDS]   after `kvm_lab.sh up`; MUSTER_BIN=target/release there selects a release build
#
# Bare QEMU has the same guest, CPU, memory and downtime limit, and no TLS or mirror. Its figure is QEMU's own, up to the
# target's confirmation.
set -eu
lab=$(dirname "$0")/kvm_lab.sh
on() {
    "$lab" on "$@" </dev/null
}

cpu=$(on 1 'gnt-group list --no-headers -o common_cpu' | tr -d ' ')

# Usage: bare NODE [OPTION]
bare() {
    on "$1" "truncate -s 16M /tmp/bare.raw
        qemu-system-x86_64 -machine q35,accel=kvm -cpu $cpu -m 32M -nodefaults -display none -daemonize \
            -kernel /srv/muster/os/tiny/kernel -serial null -qmp unix:/tmp/bare.qmp,server,nowait -pidfile /tmp/bare.pid \
            -device pcie-root-port,id=rp0,chassis=1 -drive if=none,id=disk,format=raw,file=/tmp/bare.raw \
            -device virtio-blk-pci,drive=disk,bus=rp0 -global migration.x-return-path=on ${2-} 2>/tmp/bare.log ||
            ! cat /tmp/bare.log >&2"
}

# Usage: qmp COMMAND ARGUMENTS
qmp() {
    on 1 "{ echo '{\"execute\":\"qmp_capabilities\"}{\"execute\":\"$1\",\"arguments\":$2}'; sleep 2; } |
        socat - UNIX:/tmp/bare.qmp"
}

on 1 "gnt-instance add -t mirror -n node1:node2 -s 16M -m 32M --no-nics -o tiny \
    -H 'vga=none,cpu_type=$(echo "$cpu" | sed 's/,/\\,/g')' pause1" >/dev/null 2>&1
trap 'on 1 "gnt-instance remove -f --shutdown-timeout 0 pause1" >/dev/null 2>&1' EXIT
for _ in $(seq "${1:-5}"); do
    muster=$(on 1 'gnt-instance migrate -f pause1 2>&1' | sed -n 's/.*paused for \([0-9]*\) ms.*/\1/p')
    bare 1
    bare 2 '-incoming tcp:0:4444'
    qmp migrate '{"uri":"tcp:node2:4444"}' >/dev/null
    for _ in $(seq 30); do
        alone=$(qmp query-migrate '{}' | sed -n '/"completed"/s/.*"downtime": \([0-9]*\).*/\1/p')
        [ -z "$alone" ] || break
    done
    for node in 1 2; do on "$node" 'pkill -F /tmp/bare.pid'; done
    echo "Muster ${muster:?the migration failed} ms, bare QEMU ${alone:?its migration did not complete} ms"
done
