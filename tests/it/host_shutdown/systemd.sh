#!/bin/sh
# Installs the units on the lab host and runs a guest there. The test checks what the shutdown of that host then leaves.
set -eux
: "${MUSTER_LAB_SOURCE:?run this through tests/guest/lab.sh}"

has_status() { [ "$(gnt instance list --no-headers -o status web1 | tr -d ' ')" = "$1" ]; }
has_booted() { grep -qs 'GUEST READY' /var/lib/muster/node/qemu/*/console.log; }
guest_pid() { cat /var/lib/muster/node/qemu/*/pid; }
has_new_guest() { [ "$(guest_pid)" != "$guest" ] && has_status running; }
property() { systemctl show --value -p "$2" "$1"; }
has_logged() { journalctl -u "$1" | grep -q "$2"; }

for program in muster-noded muster-masterd muster-hooksrv muster-web; do
    ln -sf "$(command -v $program)" /usr/sbin/
done
install -m 644 -t /etc/systemd/system "$MUSTER_LAB_SOURCE"/deploy/systemd/*.service
systemd-analyze verify --man=no /etc/systemd/system/muster-*.service >verified 2>&1
if grep muster verified; then exit 1; fi

# It stands for the network: it saves the guest's state at the moment when it is stopped.
cat >/etc/systemd/system/witness.service <<END
[Unit]
Before=network.target
Wants=network.target
RequiresMountsFor=$PWD /var/lib/muster
[Service]
Type=oneshot
RemainAfterExit=yes
WorkingDirectory=$PWD
ExecStop=/bin/sh -c 'pgrep -c qemu-system >guest-processes; cat /var/lib/muster/node/qemu/*/console.log >guest-console'
ExecStop=/bin/sh -c 'journalctl --sync; journalctl -u muster-guests >guests-journal'
END
mkdir -p /srv/muster/os
ln -s "$MUSTER_LAB_SOURCE/tests/.cache/guest" /srv/muster/os/tiny
systemctl start witness
systemctl enable --now muster-noded muster-masterd
systemctl is-enabled muster-guests
wait_for systemctl is-active muster-guests

gnt cluster init --address 127.0.0.1 lab
gnt cluster modify --accel tcg
gnt instance add -t diskless -n lab -m 96M -o tiny web1
wait_for has_booted

# Neither a restart nor a stop of the daemon touches the guest or its unit.
guest=$(guest_pid)
invocation=$(property muster-guests InvocationID)
systemctl restart muster-noded
systemctl stop muster-noded
systemctl start muster-noded
wait_for has_status running
[ "$(guest_pid)" = "$guest" ]
[ "$(property muster-guests InvocationID)" = "$invocation" ]
systemctl is-active muster-guests

# The kernel kills the guest for memory. Only the guest is restarted.
daemon=$(property muster-noded MainPID)
grep muster-noded.service "/proc/$guest/cgroup"
echo 1000 >"/proc/$guest/oom_score_adj"
echo f >/proc/sysrq-trigger
wait_for has_logged muster-noded 'killed by the OOM killer'
wait_for has_new_guest
wait_for has_booted
[ "$(property muster-noded MainPID)" = "$daemon" ]
