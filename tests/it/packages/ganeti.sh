#!/bin/sh
# Installs the packages on a host that has Ganeti, and on one that was set up by hand.
# shellcheck disable=SC2016 # The hosts expand the variables in their commands.
set -eux
: "${MUSTER_LAB_SOURCE:?run this through tests/guest/hosts.sh}"
fails() { if "$@"; then exit 1; fi; }

boot 1 ganeti
ganeti_files() { on 1 'ls -l /usr/sbin/gnt-* /usr/share/man/man8/gnt-*; ls -lR /etc/ganeti; dpkg --verify ganeti'; }
ganeti_files >before
on 1 'apt -y install /mnt/muster_*.deb' >installed 2>&1
grep 'no daemon was started' installed
ganeti_files | diff before -
on 1 'gnt --version; . /usr/share/bash-completion/completions/gnt; [ "$(complete -p | wc -l)" = 1 ]'
fails on 1 'pgrep muster-'
on 1 'apt -y install --reinstall /mnt/muster_*.deb'
fails on 1 'pgrep muster-'
fails on 1 'ls /etc/systemd/system/*/muster-*'
fails on 1 'dpkg -i /mnt/muster-gnt_*.deb' 2>refused
grep 'conflicts with ganeti' refused

: "With another port, it works beside Ganeti, and an upgrade restarts what the admin has enabled."
sed -n '/^## Beside Ganeti$/,/^## /p' "$MUSTER_LAB_SOURCE/docs/start/install.md" | sed -n '/^```$/,/^```$/p' | grep -v '^```' >shared/commands
on 1 '. /mnt/commands; gnt cluster init prod; ss -ltn | grep :1812'
daemon=$(on 1 'pgrep -x muster-noded')
on 1 'apt -y install --reinstall /mnt/muster_*.deb; systemctl is-active muster-noded'
[ "$(on 1 'systemctl show --value -p MainPID muster-noded')" != "$daemon" ]

: "The first web user does not enable a console whose port is taken."
on 1 'systemd-run --unit=rapi python3 -m http.server 5080'
wait_for on 1 'ss -ltn | grep :5080'
fails on 1 'echo secret | gnt web user add alice' 2>refused
grep 'the user was added, but the console did not start: cannot listen on 0.0.0.0:5080' refused
fails on 1 'gnt web start' 2>refused
grep 'cannot start the console: cannot listen on 0.0.0.0:5080' refused
fails on 1 'systemctl is-enabled muster-web'

: "A host that was set up by hand keeps its choice of daemons."
boot 2
on 2 'dpkg-deb -x /mnt/muster_*.deb unpacked; install -t /usr/sbin unpacked/usr/sbin/*'
sed -n '/^## Installing with Cargo$/,/^## /p' "$MUSTER_LAB_SOURCE/docs/start/install.md" | sed -n '/^gnt /p; /^systemd-/p; /^for /,/^done$/p' >shared/commands
on 2 '. /mnt/commands; id muster-web; systemctl enable --now muster-hooksrv'
daemon=$(on 2 'pgrep -x muster-hooksrv')
on 2 'apt -y install /mnt/*.deb' >installed 2>&1
grep 'units in /etc/systemd/system hide' installed
sed -n '/^## Moving to the packages$/,/^## /p' "$MUSTER_LAB_SOURCE/docs/cluster/upgrading.md" | sed -n '/^```$/,/^```$/p' | grep -v '^```' >shared/commands
on 2 '. /mnt/commands; systemctl is-enabled muster-hooksrv; systemctl show -p FragmentPath muster-hooksrv | grep /lib/'
[ "$(on 2 'pgrep -x muster-hooksrv')" != "$daemon" ]
[ "$(on 2 'pgrep -c muster-')" = 1 ]
