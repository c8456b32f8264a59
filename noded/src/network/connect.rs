//! Creates the tap device of a NIC, and has it set up according to the NIC's mode.

use std::{io, os::fd::OwnedFd};

use muster_core::{params::NicMode, spec::GuestSpec};

use super::{
    bridged::{self, BridgeError},
    program::ProgramError,
    routed::{self, RouteError, Routing},
    site_script,
    tap::{self, Device, Tap},
};

/// An error connecting a NIC.
#[derive(Debug, thiserror::Error)]
#[error("cannot connect NIC {index} of {guest}")]
pub struct NetworkError {
    guest: String,
    index: usize,
    #[source]
    cause: Cause,
}

#[derive(Debug, thiserror::Error)]
enum Cause {
    #[error("it is neither bridged nor routed")]
    NoTap,
    #[error("cannot create a tap device with /dev/net/tun")]
    Create(#[source] io::Error),
    #[error("cannot open /dev/vhost-net (run `modprobe vhost_net` on the node, or set vhost_net=false)")]
    Vhost(#[source] io::Error),
    #[error(transparent)]
    Bridge(#[from] BridgeError),
    #[error(transparent)]
    Route(#[from] RouteError),
    #[error(transparent)]
    SiteScript(#[from] ProgramError),
}

/// Connects the NIC at `index` of a guest through a new tap device with `queues` queues. On failure no device is left.
pub(crate) async fn connect(
    guest: &GuestSpec,
    index: usize,
    queues: u32,
    vhost: bool,
    routing: Routing,
) -> Result<Tap, NetworkError> {
    let failed = |cause| NetworkError { guest: guest.name.to_string(), index, cause };
    let vhost = if vhost { tap::open_vhost(queues) } else { Ok(Vec::new()) };
    let vhost = vhost.map_err(Cause::Vhost).map_err(failed)?;
    let queues = connect_queues(guest, index, queues, routing).await.map_err(failed)?;
    Ok(Tap { queues, vhost })
}

/// Adds the routes that [`Routing::Deferred`] left out, and returns the failures. May be repeated.
pub(crate) async fn add_deferred_routes(guest: &GuestSpec) -> Vec<NetworkError> {
    let mut failures = Vec::new();
    for (index, nic) in guest.nics.iter().enumerate().filter(|(_, nic)| nic.params.mode == NicMode::Routed) {
        if let Err(error) = routed::add_deferred_route(nic).await {
            failures.push(NetworkError { guest: guest.name.to_string(), index, cause: error.into() });
        }
    }
    failures
}

async fn connect_queues(
    guest: &GuestSpec,
    index: usize,
    queues: u32,
    routing: Routing,
) -> Result<Vec<OwnedFd>, Cause> {
    let nic = guest.nics.get(index).ok_or(Cause::NoTap)?;
    let (device, queues) = Device::create(queues).map_err(Cause::Create)?;
    match (nic.params.mode, site_script::find()) {
        (NicMode::User | NicMode::None, _) => return Err(Cause::NoTap),
        (NicMode::Bridged | NicMode::Routed, Some(script)) => {
            site_script::run(script, guest, index, nic, device.name()).await?;
        }
        (NicMode::Bridged, None) => bridged::attach(&device, &nic.params).await?,
        (NicMode::Routed, None) => routed::attach(device, nic, routing).await?,
    }
    Ok(queues)
}
