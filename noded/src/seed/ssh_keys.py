"""Applies changes of the seed's SSH keys in the guest. cloud-init runs this at every boot, before sshd starts.

cloud-init itself only adds keys, and only at the first boot. This adds and removes the difference between the seed and RECORD, so
it leaves alone the keys that anybody else has added or deleted. It must work with every cloud-init, and with Python 3.6.
"""

import glob
import os
import pwd
import subprocess
import sys

from cloudinit import ssh_util, stages, util
from cloudinit.config import cc_ssh
from cloudinit.distros import ug_util

# The Base64 parts of the keys that were applied last. It survives `cloud-init clean`, as the keys do.
RECORD = "/var/lib/muster/ssh-keys"
# Part of the vendor data of every seed that Muster has built.
OWN_VENDOR_DATA = "boot-new-instance"
# Part of the options with which cloud-init gives root a copy of each key, unless disable_root is false.
REDIRECTION = "Please login as the user"


def read(path):
    try:
        with open(path, encoding="latin-1") as file:
            return file.read()
    except FileNotFoundError:
        return ""


def keys_without_record(instances):
    """Returns the keys that seeds have installed before there was a record: root's copies, less those of other origins."""
    is_set_up, others = False, ""
    for directory in glob.glob(instances + "/*"):
        others += read(directory + "/cloud-config.txt")
        if OWN_VENDOR_DATA in read(directory + "/vendor-data.txt"):
            is_set_up |= os.path.exists(directory + "/sem/config_ssh")
        else:
            others += read(directory + "/obj.pkl")
    if not is_set_up:
        return set()
    _, entries = ssh_util.extract_authorized_keys("root")
    return {entry.base64 for entry in entries if REDIRECTION in (entry.options or "") and entry.base64 not in others}


def awaits_mount(home):
    """Whether a file system that holds this directory is not mounted yet."""
    configured, mounted = (
        {fields[1].rstrip("/") for fields in map(str.split, read(table).splitlines()) if fields[1:] and fields[0][0] != "#"}
        for table in ("/etc/fstab", "/proc/mounts")
    )
    return any((home + "/").startswith(point + "/") for point in configured - mounted)


def remove(keys, user):
    path, entries = ssh_util.extract_authorized_keys(user)
    kept = [entry.source.rstrip("\n") + "\n" for entry in entries if entry.base64 not in keys]
    if len(kept) < len(entries):
        util.write_file(path, "".join(kept), preserve_mode=True)


def save(keys):
    # A power cut must not leave the record ahead of the keys.
    util.write_file(RECORD + ".new", "".join(key + "\n" for key in sorted(keys)))
    os.sync()
    os.replace(RECORD + ".new", RECORD)


def main(hook):
    init = stages.Init(ds_deps=[])
    config = init.cfg
    lines = init.fetch(existing="trust").get_public_ssh_keys() or []
    if not util.get_cfg_option_bool(config, "allow_public_ssh_keys", True):
        return
    wanted = {line.split()[1]: line for line in lines}
    if not os.path.exists(RECORD):
        save(keys_without_record(os.path.join(init.paths.cloud_dir, "instances")))
    applied = set(read(RECORD).split())
    if applied == set(wanted):
        return

    users, _ = ug_util.normalize_users_groups(config, init.distro)
    user, user_config = ug_util.extract_default(users)
    try:
        home = pwd.getpwnam(user or "").pw_dir
    except KeyError:
        user, home = None, "/root"
    if awaits_mount(home):
        # The mounts of the user data wait for cloud-init, so this process cannot wait for them.
        order = ["-p", "RequiresMountsFor=" + home, "-p", "Before=ssh.service sshd.service", "-p", "Type=oneshot"]
        subprocess.check_call(["systemd-run", "--no-block", *order, "/bin/sh", hook])
        return

    in_user_data = str([config.get("ssh_authorized_keys"), user_config, users.get("root")])
    removed = {key for key in applied if key not in wanted and key not in in_user_data}
    for name in filter(None, [user, "root"]):
        remove(removed, name)
    # At a first boot, cloud-init adds the keys when it has created the user.
    if os.path.exists(os.path.join(init.paths.get_ipath_cur("sem"), "config_ssh")):
        cc_ssh.apply_credentials(
            [line for key, line in wanted.items() if key not in applied],
            user,
            util.get_cfg_option_bool(config, "disable_root", True),
            util.get_cfg_option_str(config, "disable_root_opts", ssh_util.DISABLE_USER_OPTS),
        )
    save(wanted)


main(sys.argv[1])
