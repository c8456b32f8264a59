//! Converts mirror and migration calls between protobuf and core types.

use std::collections::BTreeMap;

use muster_core::calls::{
    MigrationCall, MigrationLimits, MirrorCall, MirrorLink, MirrorStatus, ResyncOffer, Sync,
};
use uuid::Uuid;

use super::{
    WireError, fields, guest,
    message::Field,
    storage::{read_volumes, write_volumes},
};
use crate::v1;

fn texts(uuids: &[Uuid]) -> Vec<String> {
    uuids.iter().map(Uuid::to_string).collect()
}

fn copies(wire: &[String]) -> Result<Vec<Uuid>, WireError> {
    wire.iter().map(|text| fields::uuid("copy_uuids", text)).collect()
}

fn disks(wire: &[String]) -> Result<Vec<Uuid>, WireError> {
    wire.iter().map(|text| fields::uuid("disk_uuids", text)).collect()
}

/// A port, 0 where nobody said one.
fn port(wire: u32) -> Result<Option<u16>, WireError> {
    let port = u16::try_from(wire);
    let port = port.map_err(|_| {
        WireError::wrong("port", &wire.to_string(), "expected a TCP port from 1 to 65535, or 0 for none")
    })?;
    Ok(Some(port).filter(|port| *port != 0))
}

impl From<MirrorStatus> for v1::MirrorStatus {
    fn from(status: MirrorStatus) -> Self {
        match status {
            MirrorStatus::Syncing => v1::MirrorStatus::Syncing,
            MirrorStatus::Ready => v1::MirrorStatus::Ready,
            MirrorStatus::Broken => v1::MirrorStatus::Broken,
        }
    }
}

/// Reads a mirror's status.
///
/// # Errors
/// When the number is none, or the status is left out.
pub fn mirror_status(field: &'static str, wire: i32) -> Result<MirrorStatus, WireError> {
    match v1::MirrorStatus::try_from(wire) {
        Ok(v1::MirrorStatus::Syncing) => Ok(MirrorStatus::Syncing),
        Ok(v1::MirrorStatus::Ready) => Ok(MirrorStatus::Ready),
        Ok(v1::MirrorStatus::Broken) => Ok(MirrorStatus::Broken),
        Ok(v1::MirrorStatus::Unspecified) | Err(_) => {
            Err(WireError::wrong(field, &wire.to_string(), "expected 1 (syncing), 2 (ready) or 3 (broken)"))
        }
    }
}

/// Reads what an output says by uuid.
pub(super) fn by_uuid<T, W: Clone>(
    field: &'static str,
    wire: &std::collections::HashMap<String, W>,
    read: impl Fn(W) -> Result<T, WireError>,
) -> Result<BTreeMap<Uuid, T>, WireError> {
    wire.iter().map(|(uuid, value)| Ok((fields::uuid(field, uuid)?, read(value.clone())?))).collect()
}

/// Reads the port of an output.
pub(super) fn output_port(wire: u32) -> Result<u16, WireError> {
    port(wire)?.ok_or(WireError::Missing { field: "ports" })
}

fn sync_to_wire(sync: Sync) -> v1::MirrorSync {
    match sync {
        Sync::Same => v1::MirrorSync::Same,
        Sync::Unproven => v1::MirrorSync::Unproven,
        Sync::Full => v1::MirrorSync::Full,
    }
}

fn sync_from_wire(wire: i32) -> Result<Sync, WireError> {
    match v1::MirrorSync::try_from(wire) {
        Ok(v1::MirrorSync::Same) => Ok(Sync::Same),
        Ok(v1::MirrorSync::Unproven) => Ok(Sync::Unproven),
        Ok(v1::MirrorSync::Full) => Ok(Sync::Full),
        Ok(v1::MirrorSync::Unspecified) | Err(_) => {
            Err(WireError::wrong("sync", &wire.to_string(), "expected 1 (same), 2 (unproven) or 3 (full)"))
        }
    }
}

impl From<ResyncOffer> for v1::ResyncOffer {
    fn from(offer: ResyncOffer) -> Self {
        v1::ResyncOffer {
            lineage: offer.lineage.to_string(),
            checksum_port: offer.checksum_port.map_or(0, u32::from),
        }
    }
}

impl TryFrom<v1::ResyncOffer> for ResyncOffer {
    type Error = WireError;

    fn try_from(wire: v1::ResyncOffer) -> Result<Self, WireError> {
        Ok(ResyncOffer {
            lineage: fields::uuid("lineage", &wire.lineage)?,
            checksum_port: port(wire.checksum_port)?,
        })
    }
}

impl From<MirrorLink> for v1::MirrorLink {
    fn from(link: MirrorLink) -> Self {
        v1::MirrorLink {
            disk_uuid: link.disk.to_string(),
            copy_uuid: link.copy.to_string(),
            port: link.port.map(u32::from).unwrap_or_default(),
            offer: link.offer.map(Into::into),
        }
    }
}

impl TryFrom<v1::MirrorLink> for MirrorLink {
    type Error = WireError;

    fn try_from(wire: v1::MirrorLink) -> Result<Self, WireError> {
        Ok(MirrorLink {
            disk: fields::uuid("mirrors.disk_uuid", &wire.disk_uuid)?,
            copy: fields::uuid("mirrors.copy_uuid", &wire.copy_uuid)?,
            port: port(wire.port)?,
            offer: wire.offer.map(TryInto::try_into).transpose()?,
        })
    }
}

impl From<MirrorCall> for v1::MirrorCall {
    fn from(call: MirrorCall) -> Self {
        use v1::mirror_call::Call as Wire;
        let call = match call {
            MirrorCall::Serve { copies, volumes, peer, listen, write_back, guard, resync, generation } => {
                let copy =
                    |(copy, size_mib): (Uuid, u64)| v1::ServedCopy { copy_uuid: copy.to_string(), size_mib };
                let copies = copies.into_iter().map(copy).collect();
                Wire::Serve(v1::CopiesServe {
                    copies,
                    peer: peer.into(),
                    listen_ip: listen.to_string(),
                    write_back_uuids: texts(&write_back),
                    volumes: write_volumes(volumes),
                    guard: guard.map(Into::into),
                    resync,
                    generation,
                })
            }
            MirrorCall::Release { copies } => Wire::Release(v1::CopiesRelease { copy_uuids: texts(&copies) }),
            MirrorCall::Clean { instance, copies } => Wire::Clean(v1::MirrorsClean {
                instance_uuid: instance.to_string(),
                copy_uuids: texts(&copies),
            }),
            MirrorCall::Trust { instance, copies, disks } => Wire::Trust(v1::MirrorsTrust {
                instance_uuid: instance.to_string(),
                copy_uuids: texts(&copies),
                disk_uuids: texts(&disks),
            }),
            MirrorCall::Start { instance, name, peer, address, mirrors, sync, wait, guard } => {
                Wire::Start(v1::MirrorsStart {
                    instance_uuid: instance.to_string(),
                    name: name.into(),
                    peer: peer.into(),
                    ip: address.to_string(),
                    mirrors: mirrors.into_iter().map(Into::into).collect(),
                    sync: sync_to_wire(sync).into(),
                    wait,
                    guard: guard.map(Into::into),
                })
            }
            MirrorCall::Stop { instance, copies } => Wire::Stop(v1::MirrorsStop {
                instance_uuid: instance.to_string(),
                copy_uuids: texts(&copies),
            }),
            MirrorCall::Check { instance, copies } => Wire::Check(v1::MirrorsCheck {
                instance_uuid: instance.to_string(),
                copy_uuids: texts(&copies),
            }),
            MirrorCall::Revoke { copies, peer } => Wire::Revoke(v1::CopiesRevoke {
                copies: copies.into_iter().map(Into::into).collect(),
                peer: peer.into(),
            }),
            MirrorCall::Served { copies, peer } => {
                Wire::Served(v1::CopiesServed { copy_uuids: texts(&copies), peer: peer.into() })
            }
        };
        v1::MirrorCall { call: Some(call) }
    }
}

impl TryFrom<v1::MirrorCall> for MirrorCall {
    type Error = WireError;

    fn try_from(wire: v1::MirrorCall) -> Result<Self, WireError> {
        use v1::mirror_call::Call as Wire;
        let instance = |text: &str| fields::uuid("instance_uuid", text);
        Ok(match wire.call.ok_or(WireError::Missing { field: "mirror.call" })? {
            Wire::Serve(w) => {
                let copy = |copy: &v1::ServedCopy| {
                    Ok((fields::uuid("copies.copy_uuid", &copy.copy_uuid)?, copy.size_mib))
                };
                MirrorCall::Serve {
                    copies: w.copies.iter().map(copy).collect::<Result<_, WireError>>()?,
                    peer: fields::node("peer", &w.peer)?,
                    listen: fields::ip("listen_ip", &w.listen_ip)?,
                    write_back: copies(&w.write_back_uuids)?,
                    volumes: read_volumes(w.volumes)?,
                    guard: w.guard.map(Into::into),
                    resync: w.resync,
                    generation: w.generation,
                }
            }
            Wire::Release(w) => MirrorCall::Release { copies: copies(&w.copy_uuids)? },
            Wire::Clean(w) => {
                MirrorCall::Clean { instance: instance(&w.instance_uuid)?, copies: copies(&w.copy_uuids)? }
            }
            Wire::Trust(w) => MirrorCall::Trust {
                instance: instance(&w.instance_uuid)?,
                copies: copies(&w.copy_uuids)?,
                disks: disks(&w.disk_uuids)?,
            },
            Wire::Start(w) => MirrorCall::Start {
                instance: instance(&w.instance_uuid)?,
                name: fields::instance("name", &w.name)?,
                peer: fields::node("peer", &w.peer)?,
                address: fields::ip("ip", &w.ip)?,
                mirrors: w.mirrors.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
                sync: sync_from_wire(w.sync)?,
                wait: w.wait,
                guard: w.guard.map(Into::into),
            },
            Wire::Stop(w) => {
                MirrorCall::Stop { instance: instance(&w.instance_uuid)?, copies: copies(&w.copy_uuids)? }
            }
            Wire::Check(w) => {
                MirrorCall::Check { instance: instance(&w.instance_uuid)?, copies: copies(&w.copy_uuids)? }
            }
            Wire::Revoke(w) => MirrorCall::Revoke {
                copies: w.copies.iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
                peer: fields::node("peer", &w.peer)?,
            },
            Wire::Served(w) => {
                MirrorCall::Served { copies: copies(&w.copy_uuids)?, peer: fields::node("peer", &w.peer)? }
            }
        })
    }
}

impl From<MigrationCall> for v1::MigrationCall {
    fn from(call: MigrationCall) -> Self {
        use v1::migration_call::Call as Wire;
        let call = match call {
            MigrationCall::Machine { instance, name } => {
                Wire::Machine(v1::MigrateMachine { instance_uuid: instance.to_string(), name: name.into() })
            }
            MigrationCall::Receive { guest, ignore_cpu_mismatch, peer, listen } => {
                Wire::Receive(v1::MigrateReceive {
                    guest: Some((*guest).into()),
                    ignore_cpu_mismatch,
                    peer: peer.into(),
                    listen_ip: listen.to_string(),
                })
            }
            MigrationCall::Send { instance, name, peer, address, port, sees_disks, shared, limits } => {
                Wire::Send(v1::MigrateSend {
                    instance_uuid: instance.to_string(),
                    name: name.into(),
                    peer: peer.into(),
                    ip: address.to_string(),
                    port: port.map(u32::from).unwrap_or_default(),
                    sees_disks,
                    shared_uuids: texts(&shared),
                    bandwidth_mib_s: limits.bandwidth_mib_s,
                    downtime_ms: limits.downtime_ms,
                })
            }
            MigrationCall::Finish { instance, name } => {
                Wire::Finish(v1::MigrateFinish { instance_uuid: instance.to_string(), name: name.into() })
            }
            MigrationCall::Cancel { instance, name } => {
                Wire::Cancel(v1::MigrateCancel { instance_uuid: instance.to_string(), name: name.into() })
            }
        };
        v1::MigrationCall { call: Some(call) }
    }
}

impl TryFrom<v1::MigrationCall> for MigrationCall {
    type Error = WireError;

    fn try_from(wire: v1::MigrationCall) -> Result<Self, WireError> {
        use v1::migration_call::Call as Wire;
        let instance = |text: &str| fields::uuid("instance_uuid", text);
        Ok(match wire.call.ok_or(WireError::Missing { field: "migration.call" })? {
            Wire::Machine(w) => MigrationCall::Machine {
                instance: instance(&w.instance_uuid)?,
                name: fields::instance("name", &w.name)?,
            },
            Wire::Receive(w) => MigrationCall::Receive {
                guest: guest::required(w.guest)?,
                ignore_cpu_mismatch: w.ignore_cpu_mismatch,
                peer: fields::node("peer", &w.peer)?,
                listen: fields::ip("listen_ip", &w.listen_ip)?,
            },
            Wire::Send(w) => MigrationCall::Send {
                instance: instance(&w.instance_uuid)?,
                name: fields::instance("name", &w.name)?,
                peer: fields::node("peer", &w.peer)?,
                address: fields::ip("ip", &w.ip)?,
                port: port(w.port)?,
                sees_disks: w.sees_disks,
                shared: Field::read("shared_uuids", w.shared_uuids)?,
                limits: MigrationLimits { bandwidth_mib_s: w.bandwidth_mib_s, downtime_ms: w.downtime_ms },
            },
            Wire::Finish(w) => MigrationCall::Finish {
                instance: instance(&w.instance_uuid)?,
                name: fields::instance("name", &w.name)?,
            },
            Wire::Cancel(w) => MigrationCall::Cancel {
                instance: instance(&w.instance_uuid)?,
                name: fields::instance("name", &w.name)?,
            },
        })
    }
}
