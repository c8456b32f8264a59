//! The seed's vendor data, which makes cloud-init follow the instance's addresses and SSH keys after the first boot.

use serde_json::json;

/// Without this, cloud-init applies the network configuration only at the first boot, and a guest would keep an address
/// that the cluster has given to another.
pub(super) const NETWORK_UPDATES: &str =
    "#cloud-config\n{\"updates\": {\"network\": {\"when\": [\"boot-new-instance\", \"boot\"]}}}\n";

/// The script uses cloud-init's modules, so it runs in cloud-init's interpreter, whose path depends on the distribution.
const SSH_KEYS_HOOK: &str = concat!(
    "#!/bin/sh\n",
    "python=$(sed -n '1s/^#!\\(.*python.*\\)/\\1/p' \"$(command -v cloud-init)\")\n",
    "exec ${python:-python3} - \"$0\" <<'END'\n",
    include_str!("ssh_keys.py"),
    "END\n",
);

/// Returns the file's content. The keys need a boothook, because a `bootcmd` in the user data would replace one here.
pub(super) fn text() -> String {
    let parts = json!([
        { "type": "text/cloud-config", "content": NETWORK_UPDATES },
        { "type": "text/cloud-boothook", "filename": "muster-ssh-keys", "content": SSH_KEYS_HOOK },
    ]);
    format!("#cloud-config-archive\n{parts:#}\n")
}
