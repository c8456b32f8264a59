#!/bin/sh
# Puts the example hooks into a node's hook directory: install.sh [HOOKS_DIR [1|2]], default /etc/ganeti/hooks and the directories
# of both versions of the hook interface, so that the guards stay where they are when the cluster's version is changed.
#
# install.sh -s SCRIPT [-s SCRIPT]... [HOOKS_DIR] installs only these scripts, in the directories that their first lines name.
set -eu
from=$(dirname "$0")
scripts=
while getopts s: option; do
    [ "$option" = s ] || exit 2
    grep -qs '^# Directories: ' "$from/$OPTARG" || {
        echo "install.sh: $OPTARG is not an example that names its directories; see $from/README.md" >&2
        exit 2
    }
    scripts="$scripts $OPTARG"
done
shift $((OPTIND - 1))
to=${1:-/etc/ganeti/hooks}
versions=${2:-1 2}
status=0
for version in $versions; do
    [ "$version" = 1 ] || [ "$version" = 2 ] || {
        echo "install.sh: unknown hook interface version $version; use 1 or 2" >&2
        exit 2
    }
done

# put SCRIPT DIRECTORY
put() {
    if [ -e "$to/$2/$1" ] && ! cmp -s "$from/$1" "$to/$2/$1"; then
        echo "install.sh: kept $to/$2/$1, which differs from the example; remove it to install the example" >&2
        status=1
        return
    fi
    mkdir -p "$to/$2"
    cp "$from/$1" "$to/$2/.$1.new"
    chmod 755 "$to/$2/.$1.new"
    mv "$to/$2/.$1.new" "$to/$2/$1"
    echo "$to/$2/$1"
}

# Puts a script into the first directory that it names, and links to it into the others, so that there is one file to edit.
put_linked() {
    directories=$(sed -n 's/^# Directories: //p' "$from/$1")
    first=${directories%% *}
    put "$1" "$first"
    for directory in ${directories#"$first"}; do
        if [ -e "$to/$directory/$1" ] && ! cmp -s "$to/$first/$1" "$to/$directory/$1"; then
            echo "install.sh: kept $to/$directory/$1, which differs from $to/$first/$1" >&2
            status=1
            continue
        fi
        mkdir -p "$to/$directory"
        ln -sfn "../$first/$1" "$to/$directory/$1"
        echo "$to/$directory/$1"
    done
}

for script in ${scripts:-10-allow-list}; do
    put_linked "$script"
done
[ -z "$scripts" ] || exit "$status"
put 90-audit-log global-post.d
for version in $versions; do
    case $version in
    1)
        interrupting="instance-shutdown instance-failover instance-remove mirror-replace"
        ;;
    2)
        interrupting="instance-stop instance-failover instance-remove instance-reboot instance-reinstall instance-move mirrors-replace"
        ;;
    esac
    for operation in $interrupting; do
        put 20-maintenance-window "$operation-pre.d"
    done
done
exit "$status"
