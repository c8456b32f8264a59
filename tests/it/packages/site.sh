#!/bin/sh
# Three hosts install the packages, run the commands of docs/start/install.md, and go through a site's life with them.
# shellcheck disable=SC2016 # The hosts expand the variables in their commands.
set -eux
# shellcheck source=tests/it/packages/pages.sh
. "$MUSTER_LAB_SOURCE/tests/it/packages/pages.sh"

has_started() { on 2 'grep -qs "GUEST READY" /var/lib/muster/node/qemu/*/console.log'; }
guest_pid() { on 2 'cat /var/lib/muster/node/qemu/*/pid'; }
property() { on "$1" "systemctl show --value -p $3 $2"; }
is_healthy() { on 1 'gnt-cluster verify'; }

: "Installation starts the daemons."
for n in 1 2 3; do
    boot $n
    on $n "cd /mnt; $install -y"
    on $n 'systemctl is-active muster-noded muster-masterd muster-guests | uniq | grep -x active'
done
on 1 'systemd-analyze verify muster-{noded,masterd,hooksrv,web,guests}.service --man=no 2>&1' >verified
fails grep muster verified

: "A host that was renamed after the installation does not become a node under its old name."
on 1 'hostname other'
fails on 1 'gnt-cluster init prod 2>&1' >refused
grep 'name has changed from node1 to other' refused
on 1 'hostname node1'

: "The cluster and the console take at most ten commands, and no edited file."
section docs/start/install.md 'Creating the cluster' >commands
[ "$(wc -l <commands)" -le 10 ]
fails grep -v -E '^node[123]# (gnt-[a-z]+|muster-noded) [a-z0-9 -]+$' commands
type_all commands
grep 'https://192.0.2.11:5080' screen
[ "$(on 1 'gnt-node list --no-headers --separator=, -o name,pip,master_candidate' | xargs)" = \
    'node1,192.0.2.11,Y node2,192.0.2.12,Y node3,192.0.2.13,Y' ]
[ "$(for n in 1 2 3; do on $n 'ls /etc/muster'; done | xargs)" = web.toml ]
on 1 'gnt-web start' | grep 'https://192.0.2.11:5080'
is_healthy

: "The console accepts the login from another host."
on 2 "curl -sSfk -c cookies -H 'Sec-Fetch-Site: same-origin' -d name=alice --data-urlencode 'password=$password' \
    https://192.0.2.11:5080/console/login"
shows_nodes() { on 2 'curl -sSfk -b cookies https://192.0.2.11:5080/console/nodes' | grep -c node3; }
shows_nodes

: "The console's help leads to the packaged book, and the paths in the package's messages exist."
on 2 'curl -sSfkL -b cookies https://192.0.2.11:5080/console/help/nodes' | grep -c '<title>Nodes - The Muster manual'
on 1 'ls $(grep -o "/usr/share/doc/[a-z/-]*.md" /var/lib/dpkg/info/muster.postinst)'

: "A stored user that hides one of the users file gets a warning, and its advice ends the lockout."
bob() { on 2 "curl -sSfk -u bob:$1 https://192.0.2.11:5080/2/info"; }
on 1 'echo old | gnt-web user add bob'
bob old
on 1 'echo new | gnt-user add --password-stdin bob 2>&1' >warned
grep 'warning: the stored user bob hides the entry of that name in /etc/muster/web-users' warned
on 1 "gnt-grant add --user bob --role reader; $(sed -n 's/.*until you run //p' warned)"
bob new
on 1 'gnt-user remove -f bob'

: "A guest runs, and a hook denies the page's last command."
section docs/start/install.md 'Trying it out' >commands
type_until_denied commands
has_status test1 running

: "Hooks can administer the host."
on 1 'mkdir /etc/ganeti/hooks/instance-add-post.d; cd "$_"; printf "%s\n" "#!/bin/sh -e" "mount -t tmpfs hook /media" \
    "useradd joe" "ip link add br9 type bridge" "touch /usr/by-hook /root/by-hook /tmp/by-hook" \
    "echo joe ALL=NOPASSWD: ALL >/etc/sudoers.d/joe" "runuser -u joe -- sudo systemctl restart systemd-journald" \
    "touch /media/done" >administer; chmod +x administer'
on 1 'gnt-instance add -t diskless -n node1 -o none --no-start web0'
on 1 'ls /media/done /usr/by-hook /root/by-hook /tmp/by-hook; ip link show br9'
on 1 'rm -r /etc/ganeti/hooks/instance-add-post.d'

: "The sandboxed daemons do their work, and local users get their roles."
on 1 'systemd-analyze security --threshold=30 muster-masterd | tail -n 1; systemd-analyze security --threshold=20 muster-web | tail -n 1'
on 1 'gnt-cluster backup /root/backup; usermod -aG muster,muster-reader joe; runuser -u joe -- gnt-node list'

: "Completion loads on demand."
on 1 '. /usr/share/bash-completion/completions/gnt-node; complete -p gnt-node; ls /usr/share/man/man8/{gnt,gnt-node,muster-noded}.8.gz'

: "Programs find the protocol files and the example."
on 1 'ls /usr/share/muster/proto/muster/v1/{operation,desired_state}.proto /usr/share/muster/python/start_instance.py'

: "A reload applies what it can, and fails if a restart is needed."
master=$(property 1 muster-masterd MainPID)
on 1 'install -D /usr/share/muster/hooks/20-maintenance-window /root/hooks/instance-remove-pre.d/30-window'
on 1 'echo "hooks_source = \"/root/hooks\"" >/etc/muster/masterd.toml'
on 1 'systemctl reload muster-masterd; gnt-hooks sync'
[ "$(property 1 muster-masterd MainPID)" = "$master" ]
on 3 'echo "export_dir = \"/srv/exports\"" >/etc/muster/noded.toml'
fails on 3 'systemctl reload muster-noded'
property 3 muster-noded StatusText | grep 'a restart is needed to apply: export_dir'
on 3 'systemctl restart muster-noded; systemctl reload muster-noded'
on 1 'openssl req -x509 -newkey ed25519 -nodes -subj /CN=renewed -addext subjectAltName=IP:192.0.2.11 -keyout key.pem -out cert.pem
    install -o muster-web -m 600 cert.pem key.pem /var/lib/muster-web; systemctl reload muster-web'
on 1 "curl -sSf --cacert cert.pem -u 'alice:$password' https://192.0.2.11:5080/version"
shows_nodes

: "The manual's drop-ins relax the sandbox."
on 3 'drop_in() { printf "%s\n" "[Service]" "${@:2}" | install -D -m 644 /dev/stdin "/etc/systemd/system/$1.service.d/site.conf"; }
    mkdir /home/logs; install -d -o muster-web /tmp/logs
    echo "log = \"/home/logs/master.log\"" >/etc/muster/masterd.toml
    if systemctl reload muster-masterd; then exit 1; fi
    printf "%s\n" "listen = \"127.0.0.1:443\"" "users = \"/home/users\"" "log = \"/tmp/logs/web.log\"" >/etc/muster/web.toml
    echo bob secret >/home/users
    drop_in muster-masterd ReadWritePaths=/home/logs
    drop_in muster-web PrivateTmp=no ReadWritePaths=/tmp/logs ProtectHome=read-only AmbientCapabilities=CAP_NET_BIND_SERVICE
    systemctl daemon-reload; systemctl restart muster-masterd muster-web
    curl -sSfk -u bob:secret https://127.0.0.1/version; ls /home/logs/master.log /tmp/logs/web.log; systemctl stop muster-web'

: "Reinstalling restarts the daemons, and leaves the guest running."
cp -RL "$MUSTER_LAB_SOURCE/tests/.cache/guest" shared/tiny
on 2 'cp -R /mnt/tiny /srv/muster/os/'
on 1 'gnt-instance add -t file -s 16M -n node2 -m 96M -o tiny web1'
wait_for has_started
guest=$(guest_pid)
for n in 2 3 1; do
    before=$(for unit in noded masterd guests web; do property $n muster-$unit InvocationID | grep . || echo off; done)
    on $n "cd /mnt; $install -y --reinstall"
    after=$(for unit in noded masterd guests web; do property $n muster-$unit InvocationID | grep . || echo off; done)
    changed=$(printf '%s\n' "$before" "$after" | sort | uniq -u | wc -l)
    [ "$changed" = "$(if [ $n = 1 ]; then echo 6; else echo 4; fi)" ]
    wait_for is_healthy
done
has_status web1 running
[ "$(guest_pid)" = "$guest" ]
on 2 "kill -0 $guest"

: "Without a quorum, a master daemon still finishes starting."
on 1 'systemctl stop muster-masterd'
on 2 'systemctl stop muster-masterd'
on 3 'timeout 60 systemctl restart muster-masterd'
on 1 'systemctl restart muster-web; curl -sk https://127.0.0.1:5080/version' | grep 'waiting for the master'
on 1 'systemctl start muster-masterd'
on 2 'systemctl start muster-masterd'
wait_for on 1 "curl -sSfk -u 'alice:$password' https://127.0.0.1:5080/2/nodes"

: "A purge keeps the guest, its disk and the store, and a new installation takes them over."
guest=$(guest_pid)
on 2 'apt -y purge muster'
fails on 2 'pgrep muster-'
[ -z "$(on 2 'find /etc/systemd/system /usr/sbin -name "muster*" -o -name "gnt*"')" ]
on 2 "kill -0 $guest; ls /var/lib/muster/master/cluster.db; find /srv/muster/storage -size 16M | grep ."
on 2 "cd /mnt; $install -y"
wait_for is_healthy
has_status web1 running
[ "$(guest_pid)" = "$guest" ]

: "Stopping a host shuts its guest down cleanly, and the guest returns with the host."
halt 2
grep 'GUEST DOWN' node2/root/var/lib/muster/node/qemu/*/console.log
boot 2
wait_for has_status web1 running

: "On an ordinary node, the idle master daemon points to the master."
on 1 'gnt-cluster getmaster | grep -x node1 || gnt-cluster master-failover -f; gnt-node modify --master-candidate no node3'
wait_for on 3 '{ gnt-node list 2>&1 || true; } | grep "not a master candidate.*the master is node1"'
on 3 'systemctl is-active muster-masterd; gnt-cluster getmaster | grep -x node1'
trap - EXIT
