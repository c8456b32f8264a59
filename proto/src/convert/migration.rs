//! Converts the calls of live migration between protobuf and core types.

use muster_core::calls::{MigrationCall, MigrationLimits, MigrationOffer, Standby};
use uuid::Uuid;

use super::{
    WireError,
    host::cpu_features,
    message::{Field, variants},
    mirror::{optional_port, output_port},
};
use crate::v1;

impl Field for MigrationLimits {
    type Wire = (u32, u32);
    fn read(_field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        Ok(MigrationLimits { bandwidth_mib_s: wire.0, downtime_ms: wire.1 })
    }
    fn write(self) -> Self::Wire {
        (self.bandwidth_mib_s, self.downtime_ms)
    }
}

impl Field for Standby {
    type Wire = v1::MigrateStandby;
    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        Ok(Standby {
            copies: Field::read(field, wire.copies)?,
            write_back: Field::read(field, wire.write_back_uuids)?,
            peer: Field::read(field, wire.peer)?,
            listen: Field::read(field, wire.listen_ip)?,
            guard: Field::read(field, wire.guard)?,
        })
    }
    fn write(self) -> Self::Wire {
        v1::MigrateStandby {
            copies: self.copies.write(),
            write_back_uuids: self.write_back.write(),
            peer: self.peer.write(),
            listen_ip: self.listen.write(),
            guard: self.guard.write(),
        }
    }
}

/// A replica and the port of its server.
impl Field for (Uuid, u16) {
    type Wire = v1::StandbyPort;
    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        Ok((Field::read(field, wire.copy_uuid)?, output_port(wire.port)?))
    }
    fn write(self) -> Self::Wire {
        v1::StandbyPort { copy_uuid: self.0.write(), port: self.1.into() }
    }
}

impl Field for MigrationOffer {
    type Wire = v1::MigrateOffer;
    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        Ok(MigrationOffer {
            cpu_features: cpu_features(wire.cpu_features).collect(),
            multifd: wire.multifd,
            standby_address: Field::read(field, wire.standby_ip)?,
            standby_ports: Field::read(field, wire.standby_ports)?,
            is_guarded: wire.guarded,
        })
    }
    fn write(self) -> Self::Wire {
        v1::MigrateOffer {
            cpu_features: self.cpu_features,
            multifd: self.multifd,
            standby_ip: self.standby_address.write(),
            standby_ports: self.standby_ports.write(),
            guarded: self.is_guarded,
        }
    }
}

variants! {
    MigrationCall, call: migration_call::Call;
    Machine(MigrateMachine) { instance = instance_uuid, name, standby, bandwidth_mib_s }
    Receive(MigrateReceive) { guest, offer, ignore_cpu_mismatch, peer, listen = listen_ip }
    Send(MigrateSend) {
        instance = instance_uuid, name, peer, address = ip, port as optional_port, multifd, sees_disks,
        shared = shared_uuids, limits = bandwidth_mib_s + downtime_ms
    }
    Finish(MigrateFinish) { instance = instance_uuid, name }
    Cancel(MigrateCancel) { instance = instance_uuid, name }
}
