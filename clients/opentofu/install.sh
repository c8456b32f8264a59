#!/bin/sh
# Installs the provider from the wheels beside this script, without network access.
#
#   install.sh [DIRECTORY]    default: ~/.terraform.d, whose subdirectory plugins OpenTofu searches
set -eu
fail() {
    echo "$1" >&2
    exit 1
}
case $#:${1-} in
0: | 1:[!-]*) root=${1-$HOME/.terraform.d} ;;
*) fail "usage: install.sh [DIRECTORY]" ;;
esac
wheels=$(dirname "$0")/wheels
set -- "$wheels"/muster_opentofu-*.whl
[ -f "$1" ] || fail "cannot find the provider in $wheels: run clients/opentofu/build.sh, then target/opentofu/install.sh"
version=$(basename "$1" | cut -d - -f 2)
case $(uname -sm) in
'Linux x86_64') platform=linux_amd64 ;;
'Linux aarch64') platform=linux_arm64 ;;
*) fail "cannot install the provider on $(uname -sm): it needs Linux on x86_64 or aarch64" ;;
esac

# A failed installation leaves the previous one intact.
venv=$root/muster/$version
trap 'rm -rf "$venv.new"' EXIT
python3 -m venv --clear "$venv.new"
"$venv.new/bin/python" -I -m pip install --quiet --disable-pip-version-check --no-index "$wheels"/*.whl
rm -rf "$venv"
mv "$venv.new" "$venv"

# A lock file has the checksum of this directory, so its content is the same for every user.
plugin=$root/plugins/muster.local/muster/muster/$version/$platform
mkdir -p "$plugin"
cat >"$plugin/terraform-provider-muster_v$version" <<END
#!/bin/sh
self=\$(readlink -f "\$0")
exec "\${self%/plugins/*}/muster/$version/bin/python" -I -m muster_opentofu
END
chmod +x "$plugin/terraform-provider-muster_v$version"
echo "Installed muster.local/muster/muster $version in $root/plugins"
