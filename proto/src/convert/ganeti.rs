//! Converts the operations and calls of a move from Ganeti between protobuf and core types.

use muster_core::{
    calls::{GanetiCall, GanetiRecord, GanetiVolume},
    ops::{GanetiClusterImport, GanetiFinish, GanetiGiveBack, GanetiInstanceImport},
    spec::GuestSpec,
};

use super::{
    WireError, guest,
    message::{Field, Message, variants},
};
use crate::v1::{
    self,
    ganeti_call::{Record, Source},
};

impl Field for GanetiRecord {
    type Wire = Option<Record>;

    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        let Record { uuid, name, digest } = wire.ok_or(WireError::Missing { field })?;
        Ok(GanetiRecord {
            uuid: Field::read(field, uuid)?,
            name: Field::read(field, name)?,
            digest: Field::read(field, digest)?,
        })
    }

    fn write(self) -> Self::Wire {
        Some(Record { uuid: self.uuid.write(), name: self.name.write(), digest: self.digest.write() })
    }
}

impl Field for GanetiVolume {
    type Wire = Source;

    fn read(field: &'static str, Source { volume, link, drbd_minor }: Source) -> Result<Self, WireError> {
        Ok(GanetiVolume { volume: Field::read(field, volume)?, link: Field::read(field, link)?, drbd_minor })
    }

    fn write(self) -> Source {
        Source { volume: self.volume.write(), link: self.link.write(), drbd_minor: self.drbd_minor }
    }
}

impl Field for Box<GuestSpec> {
    type Wire = Option<v1::Guest>;

    fn read(_field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        guest::required(wire)
    }

    fn write(self) -> Self::Wire {
        Some((*self).into())
    }
}

variants! {
    GanetiCall, call: ganeti_call::Call;
    Verify { record, asks_hooks }
    Retire { record, timeout_s }
    Restore { record, start }
    Resync { record }
    Probe { volumes }
    Take { volumes, in_use }
    Return { volumes }
    Unlink { path }
    Discard { volume }
    Receive { guest }
    Abort { instance, name }
}

impl Message for GanetiClusterImport {
    type Wire = v1::GanetiClusterImport;

    fn read(wire: Self::Wire) -> Result<Self, WireError> {
        Ok(GanetiClusterImport { node: Field::read("node", wire.node)?, found: None })
    }

    fn write(self) -> Self::Wire {
        v1::GanetiClusterImport { node: self.node.write() }
    }
}

impl Message for GanetiInstanceImport {
    type Wire = v1::GanetiInstanceImport;

    fn read(wire: Self::Wire) -> Result<Self, WireError> {
        Ok(GanetiInstanceImport {
            instance: Field::read("instance", wire.instance)?,
            live: Field::read("live", wire.live)?,
            shutdown_timeout_s: Field::read("shutdown_timeout_s", wire.shutdown_timeout_s)?,
            found: None,
        })
    }

    fn write(self) -> Self::Wire {
        v1::GanetiInstanceImport {
            instance: self.instance.write(),
            live: self.live.write(),
            shutdown_timeout_s: self.shutdown_timeout_s.write(),
        }
    }
}

impl Message for GanetiGiveBack {
    type Wire = v1::GanetiGiveBack;

    fn read(wire: Self::Wire) -> Result<Self, WireError> {
        Ok(GanetiGiveBack {
            instance: Field::read("instance", wire.instance)?,
            shutdown_timeout_s: Field::read("shutdown_timeout_s", wire.shutdown_timeout_s)?,
            master: None,
        })
    }

    fn write(self) -> Self::Wire {
        v1::GanetiGiveBack {
            instance: self.instance.write(),
            shutdown_timeout_s: self.shutdown_timeout_s.write(),
        }
    }
}

impl Message for GanetiFinish {
    type Wire = v1::GanetiFinish;

    fn read(wire: Self::Wire) -> Result<Self, WireError> {
        Ok(GanetiFinish {
            instances: Field::read("instances", wire.instances)?,
            abandon: Field::read("abandon", wire.abandon)?,
            found: None,
        })
    }

    fn write(self) -> Self::Wire {
        v1::GanetiFinish { instances: self.instances.write(), abandon: self.abandon.write() }
    }
}
