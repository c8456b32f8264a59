#!/bin/sh
# Builds Muster, starts a cluster of three nodes on loopback addresses with the example hooks, and shows the main job.
#
#   deploy/quickstart.sh [DIR]          DIR holds the cluster; default /tmp/muster-quickstart
#   deploy/quickstart.sh --qemu [DIR]   the same with a real guest; asks for root once, to install QEMU
#   deploy/quickstart.sh --qemu --image FILE|URL [DIR]
#                                       also boots a cloud image, and prints the ssh command that logs in to it
#
# Needs Rust and a C compiler, and no root. The cluster stays up; the last lines say how to go on with it, and how to end it.
set -eu
caller=$PWD
cd "$(dirname "$0")/.."
top=$PWD
began=$(date +%s)

usage() {
    echo "usage: deploy/quickstart.sh [--qemu [--image FILE|URL]] [DIR]"
}
hypervisor=fake os=none dir= image=
while [ $# -gt 0 ]; do
    word=$1
    shift
    case $word in
    --qemu) hypervisor=qemu os=tiny ;;
    --image)
        [ -n "${1-}" ] || {
            usage >&2
            exit 2
        }
        hypervisor=qemu os=tiny image=$1
        shift
        ;;
    -h | --help)
        usage
        exit 0
        ;;
    -* | '')
        usage >&2
        exit 2
        ;;
    *)
        [ -z "$dir" ] || {
            usage >&2
            exit 2
        }
        dir=$word
        ;;
    esac
done
dir=${dir:-/tmp/muster-quickstart}

case $image in
'' | http://* | https://*) ;;
*)
    case $image in /*) ;; *) image=$caller/$image ;; esac
    [ -f "$image" ] && [ -r "$image" ] || {
        echo "quickstart: cannot read the image $image" >&2
        exit 1
    }
    ;;
esac

# Whatever is wrong with the directory is said before the build.
if [ ! -e "$dir/devcluster.json" ] && [ -n "$(ls -A "$dir" 2>/dev/null)" ]; then
    echo "quickstart: $dir is not empty and contains no cluster; name a new directory: deploy/quickstart.sh DIR" >&2
    exit 1
fi
mkdir -p "$dir"
[ -w "$dir" ] || {
    echo "quickstart: $dir is not writable; name another directory: deploy/quickstart.sh DIR" >&2
    exit 1
}

say() {
    printf '\n\033[1m# %s\033[0m\n' "$*"
}
# Shows a command, runs it, and stops here unless it ends with the exit code that is expected.
expect() {
    wanted=$1
    shift
    line=
    for word in "$@"; do
        case $word in
        *' '*) line="$line '$word'" ;;
        *) line="$line $word" ;;
        esac
    done
    printf '\033[36m$%s\033[0m\n' "$line"
    code=0
    "$@" || code=$?
    [ "$code" = "$wanted" ] || {
        echo "quickstart: expected exit code $wanted, got $code" >&2
        exit 1
    }
}
run() {
    expect 0 "$@"
}
# Looks every second whether a command succeeds, for two minutes at most.
wait_for() {
    what=$1
    shift
    echo "Waiting for $what ..."
    seconds=0
    until "$@"; do
        seconds=$((seconds + 1))
        [ "$seconds" -le 120 ] || {
            echo "quickstart: gave up after waiting 120 s for $what" >&2
            exit 1
        }
        sleep 1
    done
}

if [ "$hypervisor" = qemu ]; then
    deploy/prepare.sh qemu
else
    deploy/prepare.sh
fi

say "Building Muster: a few minutes the first time, seconds after that."
# shellcheck disable=SC1091
. deploy/build-env.sh
cargo build
programs=$(cd "${CARGO_TARGET_DIR:-target}/debug" && pwd)
echo "Built after $(($(date +%s) - began)) s. The rest takes seconds."

if [ -e "$dir/devcluster.json" ]; then
    "$programs/muster-devcluster" down --dir "$dir"
    rm -rf "$dir"/node[123]/hooks "$dir"/node[123]/os
fi

say "Three hosts, each with a node daemon and its own hook directories. The first also runs the master daemon."
"$programs/muster-devcluster" up --dir "$dir" --nodes 3 --bare
# shellcheck disable=SC1091
. "$dir/env"
dir=$MUSTER_DIR
for node in node1 node2 node3; do
    "$top/deploy/examples/hooks/install.sh" "$dir/$node/hooks" 1 >/dev/null
    printf 'web*\n' >"$dir/$node/hooks/allowed-instances"
    [ "$hypervisor" = fake ] || cp -r tests/.cache/guest "$dir/$node/os/tiny"
done

say "The first host becomes the master of a new cluster. The others join with a token."
if [ "$hypervisor" = fake ]; then
    echo "(Instances are simulated here. \`deploy/quickstart.sh --qemu\` boots real guests.)"
fi
run gnt-cluster init --hypervisor "$hypervisor" dev
for node in node2 node3; do
    printf '\033[36m$ %s\033[0m\n' "gnt-node token create | muster-noded join --config $dir/$node/noded.toml"
    gnt-node token create 2>/dev/null | muster-noded join --config "$dir/$node/noded.toml"
    run gnt-node add "$node"
done
run gnt-node list

say "An instance, mirrored on two nodes. Pre hooks run first, on node1 (the master), node2 and node3."
run gnt-instance add -t mirror -n node2:node3 -s 64M -m 128M -p 1 -o "$os" --no-start --reason "first one" web1
run gnt-instance start web1
run gnt-instance list

say "An instance that is not on the site's allow-list: a hook denies it with its reason, and nothing changes."
expect 1 gnt-instance add -t file -n node2 -s 64M -o "$os" db1
run gnt-instance list

say "An unreachable node is not a denial. The operation continues, and a warning names the node."
run muster-devcluster kill node3
run gnt-instance modify -m 256M --reason "node3 is being repaired" web1
run muster-devcluster start node3

# Whether the guest has said on a node that it is up: what it says on its serial console is kept there.
guest_is_up() {
    grep -aqs "GUEST READY" "$dir/$1/state/node/qemu/$uuid/console.log"
}
copy_is_in_sync() {
    gnt-instance info web1 | grep -q "consistent (in sync)"
}
# Types a line on the guest's console and shows the answer.
type_in_guest() {
    printf '\033[36m$ %s\033[0m\n' "echo '$1' | gnt-instance console web1"
    echo "$1" | timeout --preserve-status -s INT 10 gnt-instance console web1
    echo
}
if [ "$hypervisor" = qemu ]; then
    uuid=$(gnt-instance list --no-headers -o uuid web1)
    say "The guest's serial console, here through a pipe. On a terminal, Ctrl-] q exits."
    wait_for "the guest to boot" guest_is_up node2
    type_in_guest 'uname -a; record write 3; record count'

    say "A write completes only when it is on both nodes. So the guest can crash ..."
    wait_for "the copy to be in sync" copy_is_in_sync
    run kill -9 "$(cat "$dir/node2/state/node/qemu/$uuid/pid")"
    say "... and restart from the replica on its secondary node."
    run gnt-instance failover -f web1
    wait_for "the guest to boot" guest_is_up node3
    type_in_guest 'record count'

    say "The stale replica is resynchronised automatically; then the guest is live-migrated back."
    wait_for "the copy to be in sync" copy_is_in_sync
    run gnt-instance migrate -f web1
    run gnt-instance list
fi

say "Shutdown and removal. A guest that ignores the power button is killed after the timeout."
run gnt-instance shutdown --timeout 2 web1
run gnt-instance remove -f web1
run gnt-job list

say "A health check of nodes, certificates, hooks, disks and guests:"
run gnt-cluster verify

say "The log of the example audit hook on the master, one line per job:"
cat "$dir/node1/hooks/audit.log"

if [ -n "$image" ]; then
    say "A cloud image. cloud-init gives the guest its name, a user and a new SSH key."
    rm -rf "$dir/ssh"
    mkdir -m 700 "$dir/ssh"
    ssh-keygen -q -t ed25519 -N '' -C quickstart -f "$dir/ssh/key"
    # Each distribution has its own name for the default user.
    printf '#cloud-config\nuser: {name: muster}\n' >"$dir/ssh/user-data"
    port=2222
    while grep -qs ":$(printf %04X "$port") " /proc/net/tcp /proc/net/tcp6; do port=$((port + 1)); done
    cat >"$dir/ssh/config" <<END
Host web3
    HostName 127.0.0.1
    Port $port
    User muster
    IdentityFile "$dir/ssh/key"
    IdentitiesOnly yes
    UserKnownHostsFile "$dir/ssh/known_hosts"
    StrictHostKeyChecking accept-new
END
    run gnt-os add cloud "$image"
    run gnt-instance add -t file -n node2 -s 20G -m 1G -o cloud --net "0:ssh_port=$port" \
        --ssh-key "$dir/ssh/key.pub" --user-data "$dir/ssh/user-data" web3
    echo "Waiting for the guest's SSH server: seconds with KVM, minutes without ..."
    deadline=$(($(date +%s) + 900))
    until timeout 60 ssh -nq -F "$dir/ssh/config" -o BatchMode=yes -o ConnectTimeout=20 web3 true; do
        [ "$(date +%s)" -lt "$deadline" ] || {
            gnt-instance console --log web3 | tail -n 30 >&2
            echo "quickstart: cannot log in to the guest after 15 minutes; does the image have cloud-init and an SSH server?" >&2
            exit 1
        }
        sleep 2
    done
fi

say "The web console shows the same, with live output from the scripts."
address=$(gnt-node list --no-headers -o pip node1):5080
password=$(od -An -N6 -tx1 /dev/urandom | tr -d ' \n')
mkdir -p "$dir/web"
rm -f "$dir/web/users"
printf 'listen = "%s"\nusers = "%s"\nstate_dir = "%s"\n' "$address" "$dir/web/users" "$dir/web" >"$dir/web/web.toml"
echo "$password" | gnt-user add --password-stdin admin >/dev/null
gnt-grant add --user admin --role admin >/dev/null
# By this variable it is known as a part of the cluster, and ends with it.
MUSTER_DEVCLUSTER=$dir setsid muster-web --config "$dir/web/web.toml" >"$dir/web/log" 2>&1 </dev/null &
wait_for "the console" grep -qs serving "$dir/web/log"

cat <<END

That was the main job, $(($(date +%s) - began)) s after the start. The cluster is up in $dir.

    https://$address    the console: log in as admin, password $password
                               (the certificate is self-signed, so the browser warns once)

To use it in this shell:

    . $dir/env
    gnt-instance add -t mirror -n node2:node3 -s 64M -m 128M -o $os web2
    gnt-job info 5                 the output of each script on each node in job 5
    gnt-hooks list                 which scripts would run where, and which are skipped and why
    gnt-cluster verify             check everything
    gnt --help                     all commands; docs/README.md is the manual's index
    muster-devcluster kill node2   break something (pause, resume, start)

To stop it:

    muster-devcluster down --dir $dir
END
[ -z "$image" ] || printf "\nTo log in to the guest:\n\n    ssh -F '%s' web3\n" "$dir/ssh/config"
