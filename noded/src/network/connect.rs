//! Creates the tap device of a NIC, and has it set up according to the NIC's mode.

use std::io;

use muster_core::{
    params::{NicMode, NicParams},
    spec::{GuestSpec, NicSpec},
};

use super::{
    bridged::{self, BridgeError},
    firewall::{self, FirewallError},
    program::{ProgramError, iproute2},
    routed::{self, RouteError, Routing},
    site_script,
    tap::{self, Device, ETHERNET_MTU, Tap},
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
    #[error("cannot find its tap device {0}")]
    Find(String, #[source] io::Error),
    #[error("cannot open /dev/vhost-net (run `modprobe vhost_net` on the node, or set vhost_net=false)")]
    Vhost(#[source] io::Error),
    #[error(transparent)]
    Filter(#[from] FirewallError),
    #[error(transparent)]
    Bridge(#[from] BridgeError),
    #[error(transparent)]
    Route(#[from] RouteError),
    #[error(transparent)]
    Program(#[from] ProgramError),
    #[error("{new}; it is disconnected now, because its previous link failed too")]
    NotRestored {
        new: String,
        #[source]
        old: Box<Cause>,
    },
}

impl Cause {
    fn of(self, guest: &GuestSpec, index: usize) -> NetworkError {
        NetworkError { guest: guest.name.to_string(), index, cause: self }
    }
}

/// The use of vhost-net by a tap device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Vhost {
    Off,
    IfAvailable,
    Required,
}

/// Connects a guest's NIC through a new tap device with `queues` queues. On failure no device is left.
pub(crate) async fn connect(
    guest: &GuestSpec,
    index: usize,
    nic: &NicSpec,
    queues: u32,
    vhost: Vhost,
    routing: Routing,
) -> Result<Tap, NetworkError> {
    let failed = |cause: Cause| cause.of(guest, index);
    let vhost = match vhost {
        Vhost::Off => Vec::new(),
        Vhost::IfAvailable => tap::open_vhost(queues).unwrap_or_default(),
        Vhost::Required => tap::open_vhost(queues).map_err(Cause::Vhost).map_err(failed)?,
    };
    let (device, queues) = Device::create(queues, nic.mac).map_err(Cause::Create).map_err(failed)?;
    attach(guest, index, nic, &device, routing).await.map_err(failed)?;
    let mtu = device.mtu().filter(|mtu| *mtu != ETHERNET_MTU);
    Ok(Tap { name: device.name().to_owned(), queues, vhost, mtu })
}

/// Checks, without a change, that the node has the bridge and the driver that [`connect`] would need.
pub(crate) fn check_connect(
    guest: &GuestSpec,
    index: usize,
    nic: &NicSpec,
    vhost: Vhost,
) -> Result<(), NetworkError> {
    if nic.params.mode.has_tap() && vhost == Vhost::Required {
        tap::open_vhost(1).map_err(|error| Cause::Vhost(error).of(guest, index))?;
    }
    // The site's script may create the link.
    if nic.params.mode == NicMode::Bridged && site_script::find().is_none() {
        let bridge = nic.params.link_text();
        let absent =
            |source| Cause::from(BridgeError::Join { bridge: bridge.to_owned(), source }).of(guest, index);
        Device::find(bridge).map_err(absent)?;
    }
    Ok(())
}

/// Connects a NIC's existing tap device as `new` describes it. On failure it is connected as `old` again. May be repeated.
pub(crate) async fn reconnect(
    guest: &GuestSpec,
    index: usize,
    tap: &str,
    old: &NicSpec,
    new: &NicSpec,
) -> Result<(), NetworkError> {
    let failed = |cause: Cause| cause.of(guest, index);
    let device = Device::find(tap).map_err(|error| failed(Cause::Find(tap.to_owned(), error)))?;
    let wiring = |nic: &NicSpec| {
        (
            nic.ip,
            NicParams {
                spoof_filter: false,
                allowed_addresses: None,
                security_groups: Default::default(),
                ..nic.params.clone()
            },
        )
    };
    if wiring(old) == wiring(new) {
        return firewall::connect(&device, new).await.map_err(|error| failed(error.into()));
    }
    let connect_as = async |nic: &NicSpec| {
        // An interrupted attempt may have left the state of either.
        detach(&device, [old, new]).await?;
        attach(guest, index, nic, &device, Routing::Now).await
    };
    let Err(cause) = connect_as(new).await else { return Ok(()) };
    Err(failed(match connect_as(old).await {
        Ok(()) => cause,
        Err(old) => Cause::NotRestored { new: muster_host::error_chain(&cause), old: Box::new(old) },
    }))
}

/// Adds the routes that [`Routing::Deferred`] left out, and returns the failures. May be repeated.
pub(crate) async fn add_deferred_routes(guest: &GuestSpec) -> Vec<NetworkError> {
    let mut failures = Vec::new();
    for (index, nic) in guest.nics.iter().enumerate() {
        failures.extend(add_deferred_route(guest, index, nic).await.err());
    }
    failures
}

/// Adds the route of one NIC, if [`Routing::Deferred`] left one out.
pub(crate) async fn add_deferred_route(
    guest: &GuestSpec,
    index: usize,
    nic: &NicSpec,
) -> Result<(), NetworkError> {
    if nic.params.mode != NicMode::Routed {
        return Ok(());
    }
    routed::add_deferred_route(nic).await.map_err(|error| Cause::from(error).of(guest, index))
}

/// Sets up a device that is down and not connected.
async fn attach(
    guest: &GuestSpec,
    index: usize,
    nic: &NicSpec,
    device: &Device,
    routing: Routing,
) -> Result<(), Cause> {
    // A device that is down passes no frame, so none escapes the filter.
    firewall::connect(device, nic).await?;
    match (nic.params.mode, site_script::find()) {
        (NicMode::User | NicMode::None, _) => return Err(Cause::NoTap),
        (NicMode::Bridged | NicMode::Routed, Some(script)) => {
            site_script::run(&script, guest, index, nic, device.name()).await?;
            firewall::check_wiring(device).await?;
        }
        (NicMode::Bridged, None) => bridged::attach(device, &nic.params).await?,
        (NicMode::Routed, None) => routed::attach(device.clone(), nic, routing).await?,
    }
    Ok(())
}

/// Takes a device down, which removes its routes, and out of its bridge, which removes its VLANs.
async fn detach(device: &Device, nics: [&NicSpec; 2]) -> Result<(), Cause> {
    iproute2(&format!("ip link set dev {} down", device.name())).await?;
    let left = iproute2(&format!("ip link set dev {} nomaster", device.name())).await;
    // The site's script may have used a switch that iproute2 cannot configure, such as Open vSwitch.
    if site_script::find().is_some() {
        return Ok(());
    }
    left?;
    for nic in nics.into_iter().filter(|nic| nic.params.mode == NicMode::Routed) {
        routed::detach(device, nic).await?;
    }
    Ok(())
}

/// Returns the name of the tap device of a running guest's NIC; `None` if it has none, or the name is not known.
pub(crate) fn tap_name(guest: &GuestSpec, nic: &NicSpec) -> Option<String> {
    guest.layout.as_ref()?.taps.get(&nic.id).cloned()
}

/// Warns of the NICs that announce a larger MTU to the guest than their tap devices have.
pub(crate) fn check_mtus(guest: &GuestSpec) -> Vec<String> {
    let check = |(index, nic): (usize, &NicSpec)| {
        let announced = guest.layout.as_ref()?.devices.get(&nic.id)?.mtu?;
        let mtu = Device::find(&tap_name(guest, nic)?).ok()?.mtu().filter(|mtu| *mtu < announced)?;
        let link = nic.params.link_text();
        Some(format!(
            "NIC {index} has the MTU {announced}, but {link} has {mtu} on this node and drops larger frames"
        ))
    };
    guest.nics.iter().enumerate().filter_map(check).collect()
}
