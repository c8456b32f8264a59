//! The request and the plan of an OVF import.

use muster_core::{
    ops::InstanceAdd,
    ovf::{DiskFile, ImportPlan, ImportRequest},
};

use super::{Field, Message, WireError};
use crate::{image_limits::UnpackLimit, v1};

/// Reads the creation in a request or a plan.
pub fn instance(wire: Option<v1::InstanceAdd>) -> Result<InstanceAdd, WireError> {
    Message::read(wire.ok_or(WireError::Missing { field: "instance" })?)
}

/// Returns the descriptor and the user's choices.
pub fn read_request(wire: v1::PlanOvfImportRequest) -> Result<(Vec<u8>, ImportRequest), WireError> {
    let networks = wire.networks.into_iter().map(|(from, to)| Ok((from, Field::read("networks", to)?)));
    let request = ImportRequest {
        instance: instance(wire.instance)?,
        networks: networks.collect::<Result<_, WireError>>()?,
        system: wire.system,
        configuration: wire.configuration,
        keep_macs: wire.keep_macs,
    };
    Ok((wire.ovf, request))
}

pub fn write_request(ovf: Vec<u8>, request: ImportRequest) -> v1::PlanOvfImportRequest {
    let ImportRequest { instance, networks, system, configuration, keep_macs } = request;
    let networks = networks.into_iter().map(|(from, to)| (from, to.to_string())).collect();
    v1::PlanOvfImportRequest {
        ovf,
        instance: Some(Message::write(instance)),
        networks,
        system,
        configuration,
        keep_macs,
    }
}

impl From<ImportPlan> for v1::OvfImportPlan {
    fn from(ImportPlan { instance, files, losses, warnings }: ImportPlan) -> Self {
        let file = |file: DiskFile| v1::OvfDiskFile {
            disk: file.disk,
            name: file.name.as_str().to_owned(),
            file_bytes: file.bytes,
            bytes_max: UnpackLimit::for_disk(file.disk_mib).bytes(),
        };
        let files = files.into_iter().map(file).collect();
        v1::OvfImportPlan { instance: Some(Message::write(instance)), files, losses, warnings }
    }
}
