#!/bin/sh
# Two nodes and a witness are set up as docs/cluster/two-nodes.md says, and lose the host of the master and of a guest.
set -eux
# shellcheck source=tests/it/packages/pages.sh
. "$MUSTER_LAB_SOURCE/tests/it/packages/pages.sh"
page=docs/cluster/two-nodes.md
runs_on_node2() { [ "$(on 2 'gnt-instance list --no-headers --separator=, -o pnode,status web1')" = node2,running ]; }
has_started() { on "$1" 'grep -qs "GUEST READY" /var/lib/muster/node/qemu/*/console.log'; }

: "The page's commands create the cluster."
for n in 1 2 3; do boot $n; done
for n in 1 2; do on $n "cd /mnt; $install -y"; done
on 3 "cd /mnt; $install -y --no-install-recommends"
grep -o 'systemctl [a-z -]*' "$MUSTER_LAB_SOURCE/$page" | sed 's/^/node3# /' >commands
printf '%s\n' 'gnt-cluster init prod' 'gnt-node token create' 'node2# muster-noded join' \
    'gnt-node token create' 'node3# muster-hooksrv join' >>commands
section $page 'Setting it up' >example
grep '^node1# ' example >>commands
type_all commands
grep -F "$(tail -n 1 example)" screen

: "Neither a guest nor its replica goes to the witness."
cp -RL "$MUSTER_LAB_SOURCE/tests/.cache/guest" shared/tiny
for n in 1 2; do on $n 'cp -R /mnt/tiny /srv/muster/os/'; done
fails on 1 'gnt-instance add -t mirror -s 16M -n node1:node3 -m 96M -o tiny web1'
on 1 'gnt-instance add -t mirror -s 16M -n node1 -m 96M -o tiny web1'
[ "$(on 1 'gnt-instance list --no-headers -o snodes web1')" = node2 ]
wait_for has_started 1

: "node1 loses power, and its guest starts on node2."
kill -KILL "$(init_of 1)"
wait_for runs_on_node2
wait_for has_started 2
fails on 2 'gnt-cluster verify' >verified
grep ENODECOPY verified
grep EINSTANCERECOVERY verified
trap - EXIT
