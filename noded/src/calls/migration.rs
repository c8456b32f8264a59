//! Executes the calls of a live migration.

use muster_core::{
    calls::{MigrationCall, MigrationOffer, Output, Standby},
    spec::GuestSpec,
};
use muster_host::error_chain;
use uuid::Uuid;

use super::{done, explain_share, mirroring, pools};
use crate::{
    cancel::Cancel,
    hypervisor::{Destination, HypervisorError, LiveMigration, Receiver, Source, StartRequest},
    node::{Node, volume_calls},
    storage::Task,
};

pub(super) fn perform(
    call: &MigrationCall,
    on: &Node,
    Task { tell, cancel, .. }: Task<'_>,
) -> Result<Output, String> {
    match call {
        MigrationCall::Machine { instance, standby, bandwidth_mib_s, .. } => {
            describe(on, *instance, standby.as_ref(), *bandwidth_mib_s, cancel)
                .map_err(|error| error_chain(&error))
        }
        MigrationCall::Receive { guest, offer, ignore_cpu_mismatch, peer, listen } => {
            let (none, ignore_cpu_mismatch) = (MigrationOffer::default(), *ignore_cpu_mismatch);
            let offer = offer.as_ref().unwrap_or(&none);
            receive(
                on,
                guest,
                &Source { peer: peer.as_str(), offer, listen: *listen, ignore_cpu_mismatch },
                cancel,
            )
        }
        MigrationCall::Send {
            instance, peer, address, port, multifd, sees_disks, shared, limits, ..
        } => {
            let port =
                port.ok_or_else(|| format!("{peer} did not report the port for the incoming migration"))?;
            let to = Destination {
                peer: peer.to_string(),
                address: *address,
                port,
                sees_disks: *sees_disks,
                shared: shared.clone(),
                multifd: *multifd,
            };
            done(moves(on, *instance).and_then(|moves| moves.send(*instance, &to, *limits, tell, cancel)))
        }
        // A guest that is not known any more, or never was sent, is fine.
        MigrationCall::Finish { instance, .. } => {
            let paused_ms = moves(on, *instance).map_or(Ok(None), |moves| moves.finish(*instance, cancel));
            Ok(Output { paused_ms: paused_ms.map_err(|error| error_chain(&error))?, ..Output::default() })
        }
        MigrationCall::Cancel { instance, .. } => {
            done(moves(on, *instance).map_or(Ok(()), |moves| moves.cancel(*instance, cancel)))
        }
    }
}

fn moves(on: &Node, instance: Uuid) -> Result<&dyn LiveMigration, HypervisorError> {
    on.hypervisors.require_guest(instance)?.moves()
}

fn describe(
    on: &Node,
    instance: Uuid,
    standby: Option<&Standby>,
    bandwidth_mib_s: u32,
    cancel: &Cancel,
) -> Result<Output, HypervisorError> {
    let (guests, _) = on.hypervisors.states();
    let found = guests.into_iter().find(|guest| guest.instance == instance && guest.is_up());
    // Without a specification the record was lost, and the master falls back to the configuration.
    let running = found
        .ok_or(HypervisorError::NotRunning(instance))?
        .spec
        .map(|spec| Box::new(GuestSpec::clone(&spec)));
    let mut offer =
        moves(on, instance).ok().map(|moves| moves.offer(instance, bandwidth_mib_s, cancel)).transpose()?;
    if let Some((offer, standby)) = offer.as_mut().zip(standby) {
        offer.standby_ports = on.serving.stand_by(standby);
        (offer.standby_address, offer.is_guarded) = (Some(standby.listen), standby.guard.is_some());
    }
    Ok(Output { running, migration_offer: offer.map(Box::new), ..Output::default() })
}

fn receive(on: &Node, guest: &GuestSpec, from: &Source<'_>, cancel: &Cancel) -> Result<Output, String> {
    // Its kernel has booted already, and arrives with the guest's memory.
    let boot = on.oses.boot(guest, true).map_err(|error| error_chain(&error))?;
    let request = StartRequest { guest: guest.clone(), boot, paused: true };
    let moves = on.hypervisors.of_kind(guest.hypervisor).moves().map_err(|error| error_chain(&error))?;
    let Receiver { port, multifd, warnings } = moves
        .receive(&request, from, cancel)
        .map_err(|error| explain_share(on, pools(&guest.disks), error_chain(&error)))?;
    done(volume_calls::record_clients(on, guest.uuid, guest.disks.iter().map(|disk| &disk.volume)))?;
    if let Err(error) = mirroring(on)?.connect_early(guest.uuid, from.peer, from.offer) {
        tracing::warn!(guest = %guest.uuid, error = error_chain(&error), "a mirror will connect during the pause");
    }
    Ok(Output { ports: [(guest.uuid, port)].into(), multifd, warnings, ..Output::default() })
}
