#!/bin/sh
# A real Ceph for tests: one monitor and one OSD in user space, cephx on, on loopback only.
# It has no manager, and so no telemetry. It needs no privileges and writes nothing outside DIR.
#
#   ceph_lab.sh start DIR [PORT]    makes a cluster with the pool `muster`, and waits until an image can be made
#   ceph_lab.sh DIR COMMAND ...     starts one on a free port, runs the command with MUSTER_LAB=DIR, and stops it
#   ceph_lab.sh stop DIR            ends its two processes; DIR stays
#
# DIR is new or empty, and short: sockets are made in it. Afterwards it holds
#   ceph.conf                       for `rbd -c`, `ceph -c`; the admin's keyring is named there
#   node.key, guest.key             the secrets of client.node (manages images) and client.guest (for QEMU)
#   mon.pid, osd.pid                to stop, continue or kill them in a test
# STORE=bluestore keeps the data in a sparse file, in place of the OSD's memory. SIZE_MIB is the capacity (2048).
# Debian's packages: ceph-mon ceph-osd ceph-common; for QEMU qemu-block-extra, of QEMU's own version.
set -eu
[ $# -ge 2 ] || { sed -n '2,14s/^# \{0,1\}//p' "$0" >&2; exit 2; }
case $1 in
start | stop) ;;
*) set -- run "$@" ;;
esac
dir=$(realpath -m "$2")
conf=$dir/ceph.conf

stop() {
    for name in osd mon; do
        pid=$(cat "$dir/$name.pid" 2>/dev/null) || continue
        # A number that is another program's by now is left alone.
        if grep -qszF "$conf" "/proc/$pid/cmdline"; then
            kill -KILL "$pid"
            while grep -qszF "$conf" "/proc/$pid/cmdline"; do sleep 0.05; done
        fi
        rm -f "$dir/$name.pid"
    done
}

# daemon NAME PROGRAM ARGUMENT ...
daemon() {
    name=$1
    shift
    setsid "$@" -c "$conf" -f </dev/null >>"$dir/$name.out" 2>&1 &
    echo $! >"$dir/$name.pid"
}

# key NAME CAPABILITY ...
key() {
    name=$1
    shift
    ceph-authtool "$dir/keyring" -n "$name" --gen-key "$@" >/dev/null
}

start() {
    address=127.0.0.1:${1:-3300}
    bytes=$((${SIZE_MIB:-2048} * 1048576))
    mkdir -p "$dir"
    [ -z "$(ls -A "$dir")" ] || { echo "$dir is not empty" >&2; exit 1; }
    trap 'stop; echo "Ceph did not start: see the logs in $dir" >&2' EXIT
    mkdir "$dir/mon" "$dir/osd"
    fsid=$(cat /proc/sys/kernel/random/uuid)
    cat >"$conf" <<EOF
[global]
fsid = $fsid
mon host = [v2:$address]
public addr = 127.0.0.1
cluster addr = 127.0.0.1
ms bind msgr1 = false
keyring = $dir/keyring
run dir = $dir
crash dir = $dir
admin socket =
log file =
auth allow insecure global id reclaim = false
osd pool default size = 1
osd pool default pg autoscale mode = off
osd crush chooseleaf type = 0
[mon]
public addr = v2:$address
mon data = $dir/mon
log file = $dir/mon.log
mon cluster log file = $dir/cluster.log
mon data avail crit = 0
mon warn on pool no redundancy = false
# Each change of the maps, a block list's entry among them, would wait for up to a second.
paxos propose interval = 0.02
paxos min wait = 0.01
[osd]
osd data = $dir/osd
log file = $dir/osd.log
osd objectstore = ${STORE:-memstore}
memstore device bytes = $bytes
bluestore block create = true
bluestore block size = $bytes
bluestore cache autotune = false
bluestore cache size = 67108864
osd class update on start = false
osd numa auto affinity = false
# This lengthens the read leases. If one expires while a test has stopped the only OSD, requests may hang for good.
# Set at run time, it would apply only from the next OSD map on.
osd heartbeat grace = 600
EOF
    ceph-authtool --create-keyring "$dir/keyring" >/dev/null
    key mon. --cap mon 'allow *'
    key client.admin --cap mon 'allow *' --cap osd 'allow *' --cap mgr 'allow *'
    key osd.0 --cap mon 'allow profile osd' --cap osd 'allow *' --cap mgr 'allow profile osd'
    for user in node guest; do
        key "client.$user" --cap mon 'profile rbd' --cap osd 'profile rbd pool=muster'
        (umask 077 && ceph-authtool "$dir/keyring" -n "client.$user" --print-key | tr -d '\n' >"$dir/$user.key")
    done
    monmaptool --create --fsid "$fsid" --addv a "[v2:$address]" "$dir/monmap" >/dev/null
    ceph-mon -c "$conf" -i a --mkfs --monmap "$dir/monmap"
    daemon mon ceph-mon -i a
    uuid=$(cat /proc/sys/kernel/random/uuid)
    ceph-osd -c "$conf" -i 0 --mkfs --osd-uuid "$uuid" --no-mon-config 2>>"$dir/osd.out"
    timeout 120 ceph -c "$conf" osd create "$uuid" >/dev/null
    daemon osd ceph-osd -i 0
    timeout 120 ceph -c "$conf" osd pool create muster 4 2>>"$dir/mon.out"
    # This writes to the pool: it ends when the OSD serves.
    timeout 120 rbd -c "$conf" pool init muster
    trap - EXIT
}

case $1 in
start) start "${3-}" ;;
stop) stop ;;
run)
    start "$(python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')"
    trap stop EXIT
    trap 'exit 1' INT TERM
    shift 2
    MUSTER_LAB=$dir CEPH_CONF=$conf "$@"
    ;;
esac
