//! An instance's memory, vCPUs and NIC, and the request that modifies them.

use muster_core::{
    disk_template::DiskTemplate,
    names::NodeName,
    ops::{MEMORY_MIB_MAX, VCPUS_MAX},
};
use muster_proto::v1::{ClusterInfo, InstanceInfo, InstanceModify, operation::Operation};
use serde_json::Value;

use super::{
    instances::{NO_HVPARAMS, NO_OSPARAMS},
    placement,
};
use crate::{
    answer::Refusal,
    rapi::{
        ApiRequest, cluster, instances,
        params::{Params, integer},
    },
};

/// The defaults of a new instance, in Ganeti and in `gnt-instance add`.
pub(super) const MEMORY_MIB: u64 = 128;
pub(super) const VCPUS: u32 = 1;

/// Ganeti's `beparams`.
pub(super) struct Backend {
    pub(super) memory_mib: Option<u64>,
    pub(super) vcpus: Option<u32>,
}

impl Backend {
    /// Takes `beparams`. The instance has `present_mib` of memory unless they change it.
    pub(super) fn parse(params: &mut Params, present_mib: u64) -> Result<Self, Refusal> {
        let mut backend = params.object("beparams")?;
        backend.alias("maxmem", "memory");
        backend.resolve_default("maxmem", MEMORY_MIB);
        backend.resolve_default("minmem", MEMORY_MIB);
        backend.resolve_default("vcpus", VCPUS);
        backend.resolve_default("auto_balance", true);
        backend.resolve_default("always_failover", false);
        backend.resolve_default("spindle_use", 1);
        let memory_mib = backend.number("maxmem", 1..=MEMORY_MIB_MAX)?;
        let vcpus = backend.number("vcpus", 1..=VCPUS_MAX)?;
        let maxmem = memory_mib.unwrap_or(present_mib);
        let why = format!("it must equal maxmem, {maxmem}: the memory of a running guest is fixed");
        backend.only_number("minmem", maxmem, &why)?;
        backend.only_flag("auto_balance", true, "instances cannot be excluded from balancing")?;
        backend.only_flag("always_failover", false, "instances cannot be excluded from migration")?;
        backend.only_number("spindle_use", 1, "Muster does not count spindles")?;
        backend.finish()?;
        Ok(Self { memory_mib, vcpus })
    }
}

/// The NIC settings that an instance can have.
#[derive(Default)]
pub(super) struct Nic {
    pub(super) ip: Option<String>,
    pub(super) network: Option<String>,
}

impl Nic {
    /// Reads a card, and refuses a connection other than the one it will get. `present` is the instance that has it already.
    pub(super) fn parse(
        mut nic: Params,
        cluster: &ClusterInfo,
        present: Option<&InstanceInfo>,
    ) -> Result<Self, Refusal> {
        let lowercase_none =
            |word: String| if word.eq_ignore_ascii_case("none") { "none".to_owned() } else { word };
        let (ip, network) = (nic.text("ip")?.map(lowercase_none), nic.text("network")?.map(lowercase_none));
        let effective = network.as_ref().or(present.and_then(|instance| instance.network.as_ref()));
        let (bridge, why) = match effective.filter(|name| *name != "none") {
            Some(name) => (None, format!("the NIC uses the settings of network {name}")),
            None => (
                cluster.nic.strip_prefix("bridge:"),
                format!(
                    "a NIC without a network uses the cluster's setting, {}: specify a network",
                    cluster.nic
                ),
            ),
        };
        nic.alias("link", "bridge");
        nic.only_text("link", &["", bridge.unwrap_or_default()], &why)?;
        nic.only_text("mode", &["bridged", "auto"], &why)?;
        nic.only_text(
            "vlan",
            &[""],
            "Muster does not configure VLANs: specify a network whose bridge is in the VLAN",
        )?;
        nic.only_text("name", &["", "none"], "NICs cannot be named")?;
        let is_honoured = |mac: &str| match present {
            Some(instance) => mac.eq_ignore_ascii_case(&instance.mac),
            None => matches!(mac, "auto" | "generate"),
        };
        let why = "Muster assigns the MAC address when it creates the instance";
        nic.parsed("mac", why, |mac| mac.as_str().is_some_and(is_honoured).then_some(()))?;
        nic.finish()?;
        Ok(Self { ip, network })
    }
}

/// Returns the new settings in `[["modify", 0, SETTINGS]]`, or in the older `[[0, SETTINGS]]`. The last card, -1, is the only one.
fn nic_settings(changes: &Value) -> Option<Option<Value>> {
    let (index, settings) = match changes.as_array()?.as_slice() {
        [] => return Some(None),
        [change] => match change.as_array()?.as_slice() {
            [action, index, settings] if action == "modify" => (index, settings),
            [index, settings] => (index, settings),
            _ => return None,
        },
        _ => return None,
    };
    matches!(integer::<i64>(index), Some(0 | -1)).then(|| Some(settings.clone()))
}

/// Takes the parameters that a new and a modified instance share and that Muster cannot honour.
pub(super) fn take_unsupported(params: &mut Params) -> Result<(), Refusal> {
    // Muster has neither OS variants nor an instance policy, and a conflicting address always fails the job.
    params.without_effect(&["force_variant", "ignore_ipolicy", "conflicts_check"])?;
    params.only_defaults("hvparams", NO_HVPARAMS)?;
    params.only_defaults("osparams", NO_OSPARAMS)?;
    params.only_text("file_driver", &["loop"], "the file driver is not configurable")?;
    params.only_flag("instance_communication", false, "Muster has no instance communication network")
}

pub(super) async fn modify(ask: &ApiRequest, name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    // A job that this one depends on may still have to create it.
    let present = instances::find(ask, name).await?.unwrap_or_default();
    params.alias("beparams", "custom_beparams");
    params.alias("hvparams", "custom_hvparams");
    take_unsupported(params)?;
    // `force` overrides checks that Muster does not make; the others concern changes that are refused below.
    params.without_effect(&["force", "wait_for_sync", "hotplug_if_possible"])?;
    placement::is_requested(params)?;
    params.only_flag("hotplug", false, "a change takes effect at the next start")?;
    params.only_flag("offline", false, "instances cannot be marked offline")?;
    params.only_text("os_name", &[&present.os], "reinstall the instance to change its OS")?;
    params.parsed("disk_template", "the remote API cannot convert disks", |wanted| {
        DiskTemplate::parse(wanted.as_str()?).filter(|wanted| wanted.as_str() == present.disk_template)
    })?;
    params.parsed("pnode", "migrate or fail over the instance to change its node", |wanted| {
        NodeName::parse(wanted.as_str()?).ok().filter(|wanted| wanted.as_str() == present.primary)
    })?;
    let Backend { memory_mib, vcpus } = Backend::parse(params, present.memory_mib)?;
    let why =
        r#"an instance has exactly one NIC, which can only be modified: [["modify", 0, {"ip": ADDRESS}]]"#;
    let Nic { ip, network } = match params.parsed("nics", why, nic_settings)?.flatten() {
        Some(settings) => {
            Nic::parse(Params::nested("nics[0]", &settings)?, &cluster::get(ask).await?, Some(&present))?
        }
        None => Nic::default(),
    };
    Ok(Operation::InstanceModify(InstanceModify {
        instance: name.to_owned(),
        memory_mib,
        vcpus,
        ip,
        network,
    }))
}
