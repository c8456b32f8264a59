//! The site's script that sets up tap devices instead of the daemon: Ganeti's `kvm-vif-bridge`.

use std::{
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::Mutex,
};

use muster_core::{
    params::{NicMode, ParamValue},
    spec::{GuestSpec, NicSpec},
};
use muster_host::lock;

use super::program::{self, ProgramError};

/// The configured path. It belongs to the process, like the network namespace that the script configures.
static PATH: Mutex<Option<PathBuf>> = Mutex::new(None);

/// Sets the script's path when the daemon starts or reloads.
pub(crate) fn configure_site_script(path: &Path) {
    *lock(&PATH) = Some(path.to_owned());
}

/// Returns the script, if it is an executable file now.
pub(super) fn find() -> Option<PathBuf> {
    let path = lock(&PATH).clone()?;
    let metadata = path.metadata().ok()?;
    (metadata.is_file() && metadata.permissions().mode() & 0o111 != 0).then_some(path)
}

/// Runs the script for a device that is down and not connected.
pub(super) async fn run(
    script: &Path,
    guest: &GuestSpec,
    index: usize,
    nic: &NicSpec,
    device: &str,
) -> Result<(), ProgramError> {
    let link = nic.params.link.as_ref().map(ParamValue::show);
    let variables = [
        ("INSTANCE", Some(guest.name.to_string())),
        ("TAGS", Some(guest.tags.to_texts().join(" "))),
        ("INTERFACE", Some(device.to_owned())),
        ("INTERFACE_INDEX", Some(index.to_string())),
        ("INTERFACE_UUID", Some(nic.id.to_string())),
        ("INTERFACE_NAME", nic.name.as_ref().map(ToString::to_string)),
        ("MAC", Some(nic.mac.to_string())),
        ("IP", nic.ip.map(|ip| ip.to_string())),
        ("MODE", Some(nic.params.mode.show())),
        ("BRIDGE", link.clone().filter(|_| nic.params.mode == NicMode::Bridged)),
        ("LINK", link),
        ("VLAN", Some(nic.params.vlan.show())),
    ];
    let env = variables.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
    program::script(script, &env.collect::<Vec<_>>()).await
}
