//! Requests that change networks.

use muster_core::params::{ParamValue, Vlan};
use muster_proto::v1::{
    NetworkAdd, NetworkConnect, NetworkDisconnect, NetworkModify, NetworkRemove, NetworkRename,
    operation::Operation,
};

use crate::{answer::Refusal, rapi::params::Params};

pub(super) fn add(params: &mut Params) -> Result<Operation, Refusal> {
    // A conflicting address always fails the job.
    params.without_effect(&["conflicts_check"])?;
    params.alias("network_name", "name");
    Ok(Operation::NetworkAdd(NetworkAdd {
        name: params.required_text("network_name")?,
        subnet: params.required_text("network")?,
        gateway: params.text("gateway")?,
        subnet6: params.text("network6")?,
        gateway6: params.text("gateway6")?,
        mac_prefix: params.text("mac_prefix")?,
        reserved: params.texts("add_reserved_ips")?.unwrap_or_default(),
        tags: params.texts("tags")?.unwrap_or_default(),
        dns: Vec::new(),
        spoof_filter: false,
        security_groups: Vec::new(),
    }))
}

pub(super) fn remove(name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    // Ganeti does not remove a network that is in use either, with or without it.
    params.without_effect(&["force"])?;
    Ok(Operation::NetworkRemove(NetworkRemove { name: name.to_owned() }))
}

pub(super) fn rename(name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    Ok(Operation::NetworkRename(NetworkRename {
        name: name.to_owned(),
        new_name: params.required_text("new_name")?,
    }))
}

pub(super) fn connect(name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    params.without_effect(&["conflicts_check"])?;
    let vlan = params.parsed("network_vlan", format_args!("expected {}", Vlan::accepted()), |vlan| {
        <Option<Vlan>>::parse(vlan.as_str()?).map(|vlan| vlan.show())
    })?;
    Ok(Operation::NetworkConnect(NetworkConnect {
        network: name.to_owned(),
        group: params.required_text("group_name")?,
        mode: params.required_text("network_mode")?,
        link: params.required_text("network_link")?,
        vlan: vlan.unwrap_or_default(),
    }))
}

pub(super) fn disconnect(name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    let group = params.required_text("group_name")?;
    Ok(Operation::NetworkDisconnect(NetworkDisconnect { network: name.to_owned(), group }))
}

pub(super) fn modify(name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    Ok(Operation::NetworkModify(NetworkModify {
        name: name.to_owned(),
        gateway: params.text("gateway")?,
        subnet6: params.text("network6")?,
        gateway6: params.text("gateway6")?,
        mac_prefix: params.text("mac_prefix")?,
        reserve: params.texts("add_reserved_ips")?.unwrap_or_default(),
        release: params.texts("remove_reserved_ips")?.unwrap_or_default(),
        dns: None,
        spoof_filter: None,
        security_groups: None,
    }))
}
