//! Finds the operations that make a network match its description.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    description::NetworkDescription,
    difference::{Differences, listed},
    steps::{ChangePlan, check_converges, removal},
};
use crate::{
    change::Change,
    model::Cluster,
    names::GroupName,
    networks::{Connection, Network},
    ops::{
        CheckInput, NetworkAdd, NetworkApply, NetworkConnect, NetworkDisconnect, NetworkModify,
        NetworkRemove, NetworkRename, Op, Refusal,
    },
    tags::TagObject,
};

fn shown<T: ToString>(value: &Change<T>) -> String {
    match value {
        Change::Set(value) => value.to_string(),
        Change::Clear => "none".to_owned(),
    }
}

impl NetworkApply {
    /// Compares the description with the configuration.
    pub fn compare(&self, given: CheckInput<'_>) -> ChangePlan {
        self.plan_change(given).within(self.expected_changes.as_ref())
    }

    fn plan_change(&self, given: CheckInput<'_>) -> ChangePlan {
        let before = given.cluster.network_named(self.present_name());
        let (object, mut out) = ((before.map(|it| it.uuid), self.absent), Differences::default());
        if self.absent {
            let now = before.and_then(|it| NetworkDescription::of(given.cluster, it).connections);
            let mut ops = self.connect(&mut out, &now.unwrap_or_default(), &BTreeMap::new());
            ops.push(NetworkRemove { name: self.present_name().clone() }.into());
            return ChangePlan::new(given, object, removal(before.map(|it| &it.name)), |steps| {
                steps.push_all(ops)
            });
        }
        let ops = self.operations(&mut out, given.cluster, before);
        ChangePlan::new(given, object, out.0, |steps| {
            steps.push_all(ops?)?;
            let mut remaining = Differences::default();
            self.operations(&mut remaining, steps.cluster(), steps.cluster().network_named(&self.name))?;
            check_converges(&remaining.0)
        })
    }

    /// Collects all differences, even if it refuses.
    fn operations(
        &self,
        out: &mut Differences,
        cluster: &Cluster,
        before: Option<&Network>,
    ) -> Result<Vec<Op>, Refusal> {
        let now = before.map(|it| NetworkDescription::of(cluster, it)).unwrap_or_default();
        let (wanted, name) = (&self.description, self.present_name());
        let new_name = out.value("name", &before.map(|it| &it.name), &Some(&self.name), ToString::to_string);
        let subnet = out.value("subnet", &now.subnet, &wanted.subnet, ToString::to_string);
        let modify = self.modification(out, &now);
        let [add_tags, remove_tags] = out.tags(TagObject::Network(name.clone()), &now.tags, &wanted.tags);
        let connected = now.connections.unwrap_or_default();
        let connections = self.connect(out, &connected, wanted.connections.as_ref().unwrap_or(&connected));
        let Some(before) = before else { return Ok([vec![self.creation()?.into()], connections].concat()) };
        if let Some(subnet) = subnet {
            return Err(Refusal::immutable(format!(
                "its subnet cannot change from {} to {subnet}",
                before.subnet
            )));
        }
        let rename = new_name.map(|new| NetworkRename { name: name.clone(), new_name: new.clone() }.into());
        Ok(add_tags.into_iter().chain(modify).chain(connections).chain(remove_tags).chain(rename).collect())
    }

    fn creation(&self) -> Result<NetworkAdd, Refusal> {
        if let Some(name) = &self.rename_from {
            return Err(Refusal::unknown("network", name.as_str(), [].into_iter()));
        }
        let wanted = self.description.clone();
        Ok(NetworkAdd {
            name: self.name.clone(),
            subnet: wanted
                .subnet
                .ok_or_else(|| Refusal::invalid("a new network needs a subnet".to_owned()))?,
            gateway: Change::apply(&wanted.gateway, &None),
            subnet6: Change::apply(&wanted.subnet6, &None),
            gateway6: Change::apply(&wanted.gateway6, &None),
            mac_prefix: Change::apply(&wanted.mac_prefix, &None),
            reserved: wanted.reserved.unwrap_or_default(),
            tags: wanted.tags.unwrap_or_default(),
            dns: wanted.dns.unwrap_or_default(),
            spoof_filter: wanted.spoof_filter.unwrap_or_default(),
            security_groups: wanted.security_groups.unwrap_or_default(),
        })
    }

    fn modification(&self, out: &mut Differences, now: &NetworkDescription) -> Option<Op> {
        let (wanted, count) = (&self.description, out.0.len());
        let [old, new] = [now, wanted].map(|it| it.reserved.clone().map(BTreeSet::from_iter));
        let (new, old) = out.value("reserved", &old, &new, |all| listed(all)).zip(old).unwrap_or_default();
        let modify = NetworkModify {
            name: self.present_name().clone(),
            gateway: out.value("gateway", &now.gateway, &wanted.gateway, shown),
            subnet6: out.value("subnet6", &now.subnet6, &wanted.subnet6, shown),
            gateway6: out.value("gateway6", &now.gateway6, &wanted.gateway6, shown),
            mac_prefix: out.value("mac_prefix", &now.mac_prefix, &wanted.mac_prefix, shown),
            dns: out.value("dns", &now.dns, &wanted.dns, |all| listed(all)),
            spoof_filter: out.value(
                "spoof_filter",
                &now.spoof_filter,
                &wanted.spoof_filter,
                ToString::to_string,
            ),
            security_groups: out.value(
                "security_groups",
                &now.security_groups,
                &wanted.security_groups,
                |all| listed(all.iter()),
            ),
            reserve: new.difference(&old).copied().collect(),
            release: old.difference(&new).copied().collect(),
        };
        (out.0.len() > count).then(|| modify.into())
    }

    fn connect(
        &self,
        out: &mut Differences,
        now: &BTreeMap<GroupName, Connection>,
        wanted: &BTreeMap<GroupName, Connection>,
    ) -> Vec<Op> {
        let show = |it: &Connection| format!("mode={},link={},vlan={}", it.mode.as_str(), it.link, it.vlan);
        let (mut ops, network) = (Vec::new(), || self.present_name().clone());
        for group in BTreeSet::from_iter(now.keys().chain(wanted.keys())) {
            let (old, new) = (now.get(group), wanted.get(group));
            if old != new {
                out.push(format!("connections[{group}]"), old.map(show), new.map(show));
                ops.extend(
                    old.map(|_| Op::from(NetworkDisconnect { network: network(), group: group.clone() })),
                );
                ops.extend(new.cloned().map(|Connection { mode, link, vlan }| {
                    Op::from(NetworkConnect { network: network(), group: group.clone(), mode, link, vlan })
                }));
            }
        }
        ops
    }
}
