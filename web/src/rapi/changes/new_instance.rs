//! The request that creates an instance.

use http::StatusCode;
use muster_core::{disk_template::DiskTemplate, ops::DISK_MIB_MAX};
use muster_proto::v1::{ClusterInfo, InstanceAdd, NodeInfo, operation::Operation};

use super::{
    hardware::{self, Backend, MEMORY_MIB, Nic, VCPUS},
    instances::SHUTDOWN_TIMEOUT_S,
    placement,
};
use crate::{
    answer::Refusal,
    rapi::{ApiRequest, cluster, groups, nodes, params::Params},
};

pub(super) async fn add(ask: &ApiRequest, params: &mut Params) -> Result<Operation, Refusal> {
    let wanted = parse(params, &cluster::get(ask).await?)?;
    let group = match params.text("group_name")? {
        Some(name) => Some(group_named(ask, &name).await?),
        None => None,
    };
    if let Some(group) = group.as_ref().filter(|_| !wanted.primary.is_empty()) {
        let primary = nodes::one(ask, &wanted.primary).await?;
        if primary.group != *group {
            let (node, other) = (primary.name, primary.group);
            return Err(Refusal::bad(format!("group_name is {group:?}; pnode {node} is in group {other}")));
        }
    }
    match placement::is_requested(params)? {
        true => place(ask, wanted, group).await,
        false if wanted.primary.is_empty() => {
            Err(Refusal::bad("pnode is missing: specify a node, or an iallocator to choose one"))
        }
        false => Ok(Operation::InstanceAdd(wanted)),
    }
}

async fn group_named(ask: &ApiRequest, name: &str) -> Result<String, Refusal> {
    match groups::list(ask, &[name]).await {
        Err(refusal) if refusal.status != StatusCode::NOT_FOUND => Err(refusal),
        found => found
            .ok()
            .and_then(|mut groups| Some(groups.pop()?.name))
            .ok_or_else(|| Refusal::bad(format!("group_name is {name:?}; there is no such group"))),
    }
}

fn parse(params: &mut Params, cluster: &ClusterInfo) -> Result<InstanceAdd, Refusal> {
    take_unsupported(params, cluster)?;
    params.alias("name", "instance_name");
    params.alias("os", "os_type");
    let name = params.required_text("name")?;
    let templates = "it must be one of diskless, drbd, file, sharedfile";
    let template = params.parsed("disk_template", templates, |name| DiskTemplate::parse(name.as_str()?))?;
    let template = template.unwrap_or(DiskTemplate::File);
    // Clients send disks with the template diskless too, and Ganeti creates none.
    let (disk_size_mib, swap_size_mib) =
        Some(disk_sizes(params)?).filter(|_| template.has_disks()).unwrap_or_default();
    let Nic { ip, network } = nic(params, cluster)?;
    let Backend { memory_mib, vcpus } = Backend::parse(params, MEMORY_MIB)?;
    let (os, no_install) = (params.text("os")?, params.is_on("no_install")?);
    let os = match os {
        Some(os) if no_install && os != "none" && template.has_disks() => {
            return Err(Refusal::bad(format!("no_install is true; it requires the OS none, not {os:?}")));
        }
        Some(os) => os,
        None if no_install => "none".to_owned(),
        None => return Err(params.missing("os")),
    };
    Ok(InstanceAdd {
        name,
        os,
        primary: params.text("pnode")?.unwrap_or_default(),
        secondary: params.text("snode")?,
        disk_template: template.as_str().to_owned(),
        disk_size_mib,
        swap_size_mib,
        memory_mib: memory_mib.unwrap_or(MEMORY_MIB),
        vcpus: vcpus.unwrap_or(VCPUS),
        ip: ip.filter(|ip| ip != "none"),
        network: network.filter(|network| network != "none"),
        tags: params.texts("tags")?.unwrap_or_default(),
        no_start: params.flag("start")? == Some(false) || no_install,
        no_wait_for_sync: params.flag("wait_for_sync")? == Some(false),
        ..InstanceAdd::default()
    })
}

fn take_unsupported(params: &mut Params, cluster: &ClusterInfo) -> Result<(), Refusal> {
    const IMPORT: &str = "the remote API cannot import instances: use gnt-backup import";
    const RESERVE: &str = "instances cannot be reserved";
    hardware::take_unsupported(params)?;
    // Muster neither resolves nor pings names, its node locks are shared, and it has no defaults that could change later.
    params.without_effect(&["name_check", "ip_check", "opportunistic_locking", "identify_defaults"])?;
    params.only_number("__version__", 1, "only version 1 of this request is supported")?;
    params.only_text("mode", &["create"], IMPORT)?;
    params.only_text("compress", &["none"], IMPORT)?;
    params.only_number("source_shutdown_timeout", SHUTDOWN_TIMEOUT_S.into(), IMPORT)?;
    params.only_flag("forthcoming", false, RESERVE)?;
    params.only_flag("commit", false, RESERVE)?;
    let hypervisor = cluster::hypervisor(cluster);
    let why = format!("the cluster's hypervisor is {hypervisor}");
    params.only_text("hypervisor", &[hypervisor, &cluster.hypervisor, "auto"], &why).map(drop)
}

/// Takes `disks`, and returns the sizes of the disk and of swap; 0 for none.
fn disk_sizes(params: &mut Params) -> Result<(u64, u64), Refusal> {
    let mut sizes = Vec::new();
    for mut disk in params.objects("disks")?.unwrap_or_default() {
        sizes.push(disk.number("size", 1..=DISK_MIB_MAX)?.ok_or_else(|| disk.missing("size"))?);
        disk.only_text("mode", &["rw"], "disks are always writable")?;
        // A label that no guest sees. Ganeti's own test suite sends one with every disk.
        disk.text("name")?;
        disk.finish()?;
    }
    match sizes[..] {
        [] => Ok((0, 0)),
        [size] => Ok((size, 0)),
        [size, swap] => Ok((size, swap)),
        _ => Err(Refusal::bad(format!(
            "disks has {} entries; an instance has at most one disk and one swap disk",
            sizes.len()
        ))),
    }
}

fn nic(params: &mut Params, cluster: &ClusterInfo) -> Result<Nic, Refusal> {
    let Some(mut nics) = params.objects("nics")? else { return Ok(Nic::default()) };
    let connects_guests =
        cluster.nic.starts_with("bridge:") || cluster.nic != "none" && cluster.hypervisor != "fake";
    match (nics.len(), nics.pop()) {
        (1, Some(nic)) => Nic::parse(nic, cluster, None),
        (0, _) if !connects_guests => Ok(Nic::default()),
        (count, _) => {
            Err(Refusal::bad(format!("nics has {count} entries; every instance has exactly one NIC: [{{}}]")))
        }
    }
}

/// Chooses the nodes that the request does not name, by their free memory.
async fn place(ask: &ApiRequest, wanted: InstanceAdd, group: Option<String>) -> Result<Operation, Refusal> {
    let is_mirrored = DiskTemplate::parse(&wanted.disk_template).is_some_and(DiskTemplate::has_copies);
    let needs_secondary = is_mirrored && wanted.secondary.is_none();
    if !wanted.primary.is_empty() && !needs_secondary {
        return Ok(Operation::InstanceAdd(wanted));
    }
    let fits = |node: &NodeInfo| {
        placement::free_mib(node) >= wanted.memory_mib
            && group.as_ref().is_none_or(|group| node.group == *group)
    };
    let ranked = placement::ranked(ask, fits).await?;
    let primaries = match wanted.primary.as_str() {
        "" => ranked.clone(),
        named => vec![nodes::one(ask, named).await?],
    };
    let on =
        |primary, secondary| Operation::InstanceAdd(InstanceAdd { primary, secondary, ..wanted.clone() });
    let candidates = match needs_secondary {
        true => {
            placement::pairs(&primaries, &ranked).into_iter().map(|pair| on(pair.0, Some(pair.1))).collect()
        }
        false => primaries.into_iter().map(|node| on(node.name, wanted.secondary.clone())).collect(),
    };
    placement::first_allowed(ask, candidates).await?.ok_or_else(|| {
        let (name, memory_mib) = (&wanted.name, wanted.memory_mib);
        let explain =
            format!("iallocator cannot place {name}: too few nodes have {memory_mib} MiB of free memory");
        Refusal::new(StatusCode::SERVICE_UNAVAILABLE, explain)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn parse_nics(cluster_nic: &str, nics: &Value) -> Result<InstanceAdd, String> {
        let cluster = ClusterInfo {
            hypervisor: "qemu".to_owned(),
            nic: cluster_nic.to_owned(),
            ..ClusterInfo::default()
        };
        let body = json!({ "name": "web1", "os": "none", "hypervisor": "kvm", "nics": nics });
        parse(&mut Params::new(&[], &body), &cluster).map_err(|refusal| refusal.explain)
    }

    #[test]
    fn a_card_is_accepted_only_with_the_connection_that_it_gets() {
        for (cluster_nic, nics, refused) in [
            ("bridge:br0", json!([{ "mode": "bridged", "link": "br0", "vlan": "" }]), None),
            ("bridge:br0", json!([{ "bridge": "br0", "ip": "None" }]), None),
            ("bridge:br0", json!([{ "link": "br-dmz" }]), Some("nics[0].link is \"br-dmz\"")),
            ("bridge:br0", json!([{ "link": "br0", "network": "lan" }]), Some("settings of network lan")),
            ("user", json!([{ "link": "br0" }]), Some("the cluster's setting, user")),
            ("user", json!([]), Some("nics has 0 entries")),
            ("none", json!([]), None),
            ("none", json!([{}, {}]), Some("nics has 2 entries")),
        ] {
            match (parse_nics(cluster_nic, &nics), refused) {
                (Ok(wanted), None) => assert_eq!((wanted.ip, wanted.network), (None, None)),
                (Err(explain), Some(why)) => assert!(explain.contains(why), "{explain}"),
                (other, _) => panic!("{cluster_nic} {nics}: {other:?}"),
            }
        }
    }
}
