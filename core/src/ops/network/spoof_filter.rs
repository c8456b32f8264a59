//! The rules that keep a confined caller from lifting or evading the spoof filter, and warnings for those who set it.
//!
//! Such a caller cannot name the filter's parameters. That leaves the operations that copy or drop a whole NIC, and the
//! choice of the address that the filter lets through.

use std::net::IpAddr;

use crate::{
    access::DEFAULT_PROJECT,
    model::{Cluster, Instance, Nic},
    networks::{Network, slaac_address},
    ops::Refusal,
    params::{AllowedAddresses, IpPrefix, NicParams, Overrides, ParamValue, resolve},
    text::counted,
};

/// Whether a NIC turns the filter on itself, instead of inheriting it.
fn has_own_filter(nic: &Nic) -> bool {
    nic.params.get("spoof_filter").and_then(bool::parse) == Some(true)
}

fn connected_params(cluster: &Cluster, instance: &Instance, nic: &Nic) -> NicParams {
    resolve(&[&cluster.defaults.nic, &cluster.connected_layer(instance, nic).1])
}

/// Sets the filter of a NIC that a confined caller has changed, added, copied or restored in `draft`.
///
/// A NIC that stays in its network keeps what it has now. Any other gets no exemption, and is filtered if one of the
/// instance's NICs has a filter of its own.
pub(crate) fn confine(cluster: &Cluster, draft: &Instance, nic: &mut Nic) {
    let committed = || cluster.instances.get(&draft.name).into_iter().flat_map(|it| &it.nics);
    let filter = match committed().find(|old| (old.id, old.network) == (nic.id, nic.network)) {
        Some(old) => old.params.spoof_filter_only(),
        None => Overrides::filter_if(committed().chain(&draft.nics).chain([&*nic]).any(has_own_filter)),
    };
    nic.params = nic.params.without(NicParams::is_of_spoof_filter).under(&filter);
}

/// Lists the addresses that a network's NICs are allowed besides their own. A prefix that spans a whole subnet only
/// relaxes its NIC's filter, and is left out.
pub(crate) fn shared_addresses(cluster: &Cluster, network: &Network) -> Vec<IpPrefix> {
    let spans_subnet = |prefix: &IpPrefix| {
        let spans = |ends: [IpAddr; 2]| ends.iter().all(|ip| prefix.contains(*ip));
        spans([network.subnet.first().into(), network.subnet.last().into()])
            || network.subnet6.is_some_and(|it| spans([it.first().into(), it.last().into()]))
    };
    let nics =
        cluster.instances.values().flat_map(|it| &it.nics).filter(|nic| nic.network == Some(network.uuid));
    let lists = nics.filter_map(|nic| AllowedAddresses::parse(nic.params.get("allowed_addresses")?));
    lists.flat_map(|list| list.ips).filter(|prefix| !spans_subnet(prefix)).collect()
}

/// Checks the instance that a confined caller's job would commit.
pub(crate) fn check_confined(
    cluster: &Cluster,
    before: Option<&Instance>,
    after: &Instance,
) -> Result<(), Refusal> {
    let has_address =
        |instance: &Instance, nic: &Nic| instance.nics.iter().any(|it| (it.id, it.ip) == (nic.id, nic.ip));
    for (index, nic) in after.nics.iter().enumerate() {
        if let Some(ip) = nic.ip
            && !before.is_some_and(|before| has_address(before, nic))
            && connected_params(cluster, after, nic).is_filtered()
            && let Some(why) = why_foreign(cluster, nic, ip)
        {
            return Err(Refusal::policy_violation(format!(
                "NIC {index} has a spoof filter, and the address {ip} {why}: assigning it requires the role operator on the whole cluster"
            )));
        }
    }
    let Some(before) = before else { return Ok(()) };
    if let Some(index) = before.nics.iter().position(has_own_filter)
        && !after.nics.iter().any(has_own_filter)
    {
        return Err(Refusal::policy_violation(format!(
            "NIC {index} has a spoof filter of its own: removing it requires the role operator on the whole cluster"
        )));
    }
    // A guest can ignore a hotplug request, and would go on using an address that its neighbour may get next.
    for (index, nic) in before.nics.iter().enumerate().filter(|_| before.up) {
        if let Some(ip) = nic.ip
            && !has_address(after, nic)
            && connected_params(cluster, before, nic).is_filtered()
        {
            return Err(Refusal::wrong_state(format!(
                "NIC {index} has a spoof filter, and its guest could keep using the address {ip}: shut it down first"
            )));
        }
    }
    Ok(())
}

/// Returns why another host may use an address that no NIC has as its `ip`.
fn why_foreign(cluster: &Cluster, nic: &Nic, ip: IpAddr) -> Option<&'static str> {
    let Some(network) = cluster.network_of(nic) else { return Some("is in no network") };
    if matches!(ip, IpAddr::V6(ip) if ip.octets()[11..13] == [0xff, 0xfe] && ip != slaac_address(ip, nic.mac))
    {
        return Some("is derived from another MAC address");
    }
    let is_shared = shared_addresses(cluster, network).iter().any(|prefix| prefix.contains(ip));
    is_shared.then_some("is among the allowed_addresses of a NIC")
}

/// Warns of a filter that cuts a guest off, or that a team can avoid. Each text follows the NIC's label.
pub(crate) fn nic_warnings(cluster: &Cluster, instance: &Instance, nic: &Nic) -> Vec<String> {
    let (params, mut warnings) = (connected_params(cluster, instance, nic), Vec::new());
    if params.is_filtered() && nic.ip.is_none() && params.allowed_addresses.is_none() {
        warnings.push(
            "has no IP address, so its spoof filter drops its IPv4 traffic: set ip or allowed_addresses"
                .to_owned(),
        );
    }
    if has_own_filter(nic)
        && instance.project != DEFAULT_PROJECT
        && !resolve(&[&cluster.defaults.nic]).spoof_filter
        && let Some(Network { name, spoof_filter: false, .. }) = cluster.network_of(nic)
    {
        warnings.push(format!(
            "has a spoof filter, but the project's new instances get none: gnt-network modify --spoof-filter yes {name}"
        ));
    }
    warnings
}

/// Describes the effects of turning a network's filter on or off.
pub(super) fn network_warnings(cluster: &Cluster, network: &Network) -> Vec<String> {
    let inherits = |nic: &&Nic| nic.network == Some(network.uuid) && nic.params.get("spoof_filter").is_none();
    let running =
        cluster.instances.values().filter(|it| it.up && it.nics.iter().any(|nic| inherits(&nic))).count();
    let nics = cluster.instances.values().flat_map(|it| &it.nics).filter(inherits);
    let cut_off =
        nics.filter(|nic| nic.ip.is_none() && nic.params.get("allowed_addresses").is_none()).count();
    let mut warnings = Vec::new();
    if running > 0 {
        let instances = counted(running, "running instance");
        warnings.push(format!("for {instances}, the spoof filter changes at the next start or migration"));
    }
    if cut_off > 0 && network.spoof_filter {
        let (nics, name) = (counted(cut_off, "NIC"), &network.name);
        warnings.push(format!("the spoof filter drops the IPv4 traffic of {nics} without an IP address: see gnt-network info {name}"));
    }
    warnings
}

/// Warns of the NICs that a network's security groups cut off, because they imply the filter.
pub(super) fn group_warning(cluster: &Cluster, network: &Network) -> Option<String> {
    let mut cut_off = 0;
    for instance in cluster.instances_in(network.uuid) {
        let project = cluster.project_name(instance.project);
        if network.security_groups.iter().any(|name| name.is_usable_in(project)) {
            let nics = instance.nics.iter().filter(|nic| nic.network == Some(network.uuid));
            cut_off +=
                nics.filter(|nic| nic.ip.is_none() && nic.params.get("allowed_addresses").is_none()).count();
        }
    }
    (cut_off > 0).then(|| {
        let (nics, name) = (counted(cut_off, "NIC"), &network.name);
        format!("security groups drop the IPv4 traffic of {nics} without an IP address: see gnt-network info {name}")
    })
}
