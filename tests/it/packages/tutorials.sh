#!/bin/sh
# A new user types the commands of the installation page, the first guest and the README, in that order, on one cluster.
#
# The cloud image is a stand-in that does not boot: debian::cloud_image logs in to a real one. A directory stands in for S3.
set -eux
# shellcheck source=tests/it/packages/pages.sh
. "$MUSTER_LAB_SOURCE/tests/it/packages/pages.sh"
field() { on 1 "gnt-instance list --no-headers -o $1 web1" | tr -d ' '; }

: "Installation"
cp "$(command -v restic)" shared/restic
for n in 1 2 3; do
    boot $n
    on $n "cd /mnt; $install -y; install restic /usr/bin"
done
section docs/start/install.md 'Creating the cluster' >commands
type_all commands
section docs/start/install.md 'Trying it out' >commands
type_until_denied commands
section docs/start/install.md 'Cleaning up' >commands
type_all commands

: "Your first guest"
for n in 1 2 3; do on $n 'ip link add br0 up type bridge'; done
mkdir shared/keys
ssh-keygen -q -t ed25519 -N '' -f shared/keys/id_ed25519
on 1 'cp -RT /mnt/keys .ssh; yes | head -c 1M >image || true; qemu-img convert -O qcow2 image debian-13-genericcloud-amd64.qcow2'
section docs/start/first-guest.md 'Before you start' >commands
section docs/start/first-guest.md 'From a cloud image' >>commands
grep -v ' migrate ' commands >before-migration
type_all before-migration
secondary=$(field snodes)
grep ' migrate ' commands >migration
type_all migration
[ "$(field pnode)" = "$secondary" ]
[ "$(field nic.ip/0)" = 192.0.2.2 ]
has_status web1 running

: "The README's guard prints what the README shows"
section README.md 'A guard' >example
grep '^node1# ' example >commands
type_until_denied commands
without_numbers() { tr -d '\r' | sed 's/\x1b\[[0-9;?]*[a-zA-Z]//g; s/job [0-9]*/job/; s/after .*/after/'; }
grep -v '^node1# ' example | without_numbers >shown
without_numbers <screen | sed -n '/^error: /,$p' | diff shown -

: "The README's features"
section README.md Features | sed 's|--credentials-file s3.env ||; s|s3:https://[^ ]*|/mnt/vault|' >commands
fails grep example.org commands
type_all commands
on 1 'gnt-instance snapshot list web1' | grep before-upgrade
on 1 'gnt-backup schedule list' | grep nightly

: "Both users can log in, each with the rights that the pages gave."
as() { on 2 "curl -sSfk -u '$1:$password' https://192.0.2.11:5080/2/instances"; }
as alice | grep web1
[ "$(as bob)" = '[]' ]
trap - EXIT
