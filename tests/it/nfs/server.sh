#!/bin/sh
# Runs a cluster on the lab host with its shared directory on the kernel's NFS server.
set -eux
: "${MUSTER_LAB_SOURCE:?run this through tests/guest/lab.sh}"

share=/srv/cluster/shared
export_share() { exportfs -o "rw,fsid=0,no_subtree_check,$1" '*:/srv/export'; }
verify_says() { gnt cluster verify 2>&1 | grep "$1"; }
# fails_with TEXT COMMAND...
fails_with() {
    text=$1
    shift
    if "$@" >said 2>&1; then exit 1; fi
    cat said
    grep -q "$text" said
}

modprobe -a nfsd nfsv3 nfsv4 veth
mkdir -p /srv/export /srv/dead $share /run/rpcbind /var/lib/nfs/v4recovery
touch /etc/exports /var/lib/nfs/etab
mount -t tmpfs -o mode=755 none /srv/export
mountpoint -q /proc/fs/nfsd || mount -t nfsd none /proc/fs/nfsd
useradd --system _rpc
rpcbind
export_share root_squash
rpc.mountd
rpc.nfsd --lease-time 20 --grace-time 10
mount -t nfs -o vers=4.2 127.0.0.1:/ $share

muster-devcluster up --dir /srv/cluster --nodes 2 --hypervisor qemu
export MUSTER_SOCKET=/srv/cluster/node1/run/master.sock
gnt cluster modify --accel tcg

# Root is squashed: first it cannot create a disk, then it cannot give one to its guest.
wait_for verify_says 'node2.*does not let root create files.*no_root_squash'
fails_with no_root_squash gnt instance add -t sharedfile -n node2 -s 16M -m 32M -o none web1
chmod 777 /srv/export
wait_for verify_says 'node2.*does not let root change the owner of files.*no_root_squash'
gnt instance add -t sharedfile -n node2 -s 16M -m 32M -o none --no-start web1
fails_with no_root_squash gnt instance start web1

# The server hangs, and the nodes keep reporting.
rpc.nfsd 0
wait_for verify_says 'node2.*shared_storage_dir.*does not respond'
gnt instance add -t diskless -n node1 -m 32M -o none --no-start web2
export_share no_root_squash
rpc.nfsd --lease-time 20 --grace-time 10
wait_for gnt cluster verify
has_only_the_disk() { [ "$(find /srv/export -mindepth 1 | wc -l)" = 1 ]; }
wait_for has_only_the_disk
gnt instance start web1

# The primary dies. Its lock is held by a second NFS client, whose network is then cut.
muster-devcluster --dir /srv/cluster kill node2
disk=$(basename /srv/export/*.raw)
pkill -KILL -F /srv/cluster/node2/state/node/qemu/*/pid
wait_for qemu-io -f raw -c length "$share/$disk"
gnt node modify --offline yes node2
ip netns add dead
ip link add server type veth peer name client netns dead
ip address add 192.0.2.1/24 dev server
ip link set server up
ip -n dead address add 192.0.2.2/24 dev client
ip -n dead link set client up
ip netns exec dead unshare --uts sh -ec "hostname dead
    mount -t nfs -o vers=4.2,soft,timeo=10,retrans=1 192.0.2.1:/ /srv/dead
    exec qemu-io -f raw -c 'sleep 900000' /srv/dead/$disk" &
holder=$!
is_locked() { grep -q ' 10[01] 101$' /proc/locks; }
wait_for is_locked
ip -n dead link set client down
gnt instance failover -f --fenced -n node1 web1
grep 'disk locks to expire' /srv/cluster/node1/log
gnt instance list -o pnode,status web1 | grep 'node1 *running'
ip -n dead link set client up
kill $holder

# A mount whose locks stay on the host.
gnt instance shutdown --timeout 1s web1
muster-devcluster --dir /srv/cluster kill node1
umount $share
mount -t nfs -o vers=3,nolock 127.0.0.1:/srv/export $share
muster-devcluster --dir /srv/cluster start node1
wait_for verify_says 'node1.*is mounted with nolock'
gnt cluster verify 2>&1 | grep -i 'warning.*is mounted with nolock'
muster-devcluster --dir /srv/cluster down
umount $share
