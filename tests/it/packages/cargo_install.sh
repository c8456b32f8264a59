#!/bin/sh
# Runs the Cargo command of docs/start/install.md on a clone of the last commit, and uses the programs with all sources hidden.
# Usage: cargo_install.sh DIR
set -eux
top=$(cd "$(dirname "$0")/../../.." && pwd)
cd "$1"
dir=$PWD

git clone --quiet "$top" clone
command=$(grep '^cargo install ' "$top/docs/start/install.md" | sed "s|URL|file://$dir/clone|")
# Cargo's own checkout goes into a home that is deleted afterwards.
mkdir home
for shared in registry config.toml config; do
    [ ! -e "${CARGO_HOME:-$HOME/.cargo}/$shared" ] || ln -s "${CARGO_HOME:-$HOME/.cargo}/$shared" home/
done
# A user does not lint, and Cargo compiles the shared crates again for each of the five packages.
unset RUSTC_WORKSPACE_WRAPPER
# A debug build finds its files as a release build does, in a third of the time.
CARGO_HOME=$dir/home $command --debug --quiet
rm -rf clone home muster-build
mkdir -p hooks/instance-add-pre.d
cat >hooks/instance-add-pre.d/deny <<'END'
#!/bin/sh
echo "$GANETI_INSTANCE_NAME is not allowed"
exit 1
END
chmod +x hooks/instance-add-pre.d/deny
for key in state run storage os export hooks; do echo "${key}_dir = '$dir/$key'"; done >daemons.toml
printf "users = '%s/users'\nstate_dir = '%s/web'\n" "$dir" "$dir" >web.toml

cat >session.sh <<'END'
mount -t tmpfs none "$1"
ip link set lo up
export PATH="$PWD/muster/bin:$PATH" MUSTER_SOCKET="$PWD/run/master.sock"
muster-hooksrv --version
muster-noded --config daemons.toml &
muster-masterd --config daemons.toml &
timeout 60 sh -c 'until [ -S run/node.sock ] && gnt job list; do sleep 1; done'
gnt cluster init --hypervisor fake --address 127.0.0.1 prod
if gnt instance add -t diskless -n "$(gnt cluster getmaster)" -o none db1 2>denied; then exit 1; fi
grep 'db1 is not allowed' denied
gnt systemd etc
grep ExecStart etc/systemd/system/muster-noded.service
echo secret | gnt web user add --config web.toml alice
muster-web --config web.toml &
timeout 60 sh -c 'until curl -sfk -u alice:secret https://127.0.0.1:5080/2/nodes; do sleep 1; done'
END
unshare --mount --net --pid --fork --kill-child --mount-proc sh -eux session.sh "$top"
