//! Descriptions of instances and networks, and the plans that compare them with the cluster.

use std::collections::BTreeMap;

use muster_core::{
    devices::{DeviceSettings, DiskSettings},
    names::{GroupName, InstanceName, NetworkName},
    networks::Connection,
    notes::Notes,
    ops::{
        InstanceApply, NetworkApply, NetworkConnect, Op, SecurityGroupApply,
        desired::{
            Action, ChangePlan, ExpectedChanges, InstanceDescription, NetworkDescription, PlannedStep,
            exact_size,
        },
    },
    params::{BeParams, ParamChange},
};

use super::{
    Field, Message, WireError, fields,
    short_forms::{merge, read_devices, single, write_devices},
};
use crate::{
    convert::message::{read_list, write_list},
    transport::cause_info,
    v1,
};

/// Each connection is up to two steps, and each step's dry run stores the earlier ones.
const CONNECTIONS_MAX: usize = 32;
/// More than a plan can have: three maps of 128 parameters, and every key of every device.
const DIFFERENCES_MAX: usize = 1024;

fn read_expected(wire: v1::ExpectedChanges) -> Result<ExpectedChanges, WireError> {
    let field = "expected_changes";
    fields::count(field, wire.differences.len(), DIFFERENCES_MAX, "expected at most 1024")?;
    let differences =
        wire.differences.iter().map(|text| fields::uuid(field, text)).collect::<Result<_, _>>()?;
    Ok(ExpectedChanges { differences, restarts: wire.restarts })
}

fn write_expected(ExpectedChanges { differences, restarts }: ExpectedChanges) -> v1::ExpectedChanges {
    v1::ExpectedChanges { differences: differences.iter().map(ToString::to_string).collect(), restarts }
}

fn devices<S: DeviceSettings>(
    field: &'static str,
    wire: Option<v1::DeviceList>,
) -> Result<Option<Vec<S>>, WireError> {
    wire.map(|list| read_devices(field, list.items, (field, Vec::new()))).transpose()
}

fn read_disks(
    field: &'static str,
    wire: Option<v1::DeviceList>,
) -> Result<Option<Vec<DiskSettings>>, WireError> {
    let right = "a described disk has only the keys size, name, pool and mode";
    check_keys(field, wire.as_ref(), ["size", "name", "pool", "mode"], right)?;
    devices(field, wire)
}

/// Refuses a key that is not listed.
fn check_keys(
    field: &'static str,
    wire: Option<&v1::DeviceList>,
    known: [&str; 4],
    right: &'static str,
) -> Result<(), WireError> {
    let keys = wire.iter().flat_map(|list| &list.items).flat_map(|item| item.values.keys());
    keys.filter(|key| !known.contains(&key.as_str()))
        .min()
        .map_or(Ok(()), |key| Err(WireError::wrong(field, key, right)))
}

fn read_be(wire: &v1::InstanceDescription) -> Result<ParamChange<BeParams>, WireError> {
    let be = ParamChange::read("be_params", wire.be_params.clone())?;
    // A difference names one field, so a value has only one.
    if let Some((name, _)) = InstanceDescription::SHORT_FORMS.iter().find(|(name, _)| be.get(name).is_some())
    {
        return Err(WireError::wrong(
            "be_params",
            name,
            "use the fields memory, vcpus and protected instead",
        ));
    }
    let short = [
        single("memory", "maxmem", wire.memory.as_ref())?,
        single("vcpus", "vcpus", wire.vcpus)?,
        single("protected", "protected", wire.protected)?,
    ];
    short.into_iter().try_fold(be, |be, short| merge(("be_params", be), short))
}

impl Message for InstanceApply {
    type Wire = v1::InstanceApply;
    fn read(wire: v1::InstanceApply) -> Result<Self, WireError> {
        let v1::InstanceApply {
            description,
            absent,
            allow_restart,
            allow_data_loss,
            rename_from,
            expected_changes,
            previous_disks,
            previous_nics,
        } = wire;
        let wire = description.ok_or(WireError::Missing { field: "description" })?;
        let be = read_be(&wire)?;
        let seed =
            v1::CloudInitChange { ssh_keys: wire.ssh_keys, user_data: wire.user_data, ..Default::default() };
        let description = InstanceDescription {
            project: Field::read("project", wire.project)?,
            os: Field::read("os", wire.os)?,
            template: Field::read("disk_template", wire.disk_template)?,
            node: Field::read("node", wire.node)?,
            running: wire.running,
            disks: read_disks("disks", wire.disks)?,
            nics: devices("nics", wire.nics)?,
            hv: Field::read("hv_params", wire.hv_params)?,
            be,
            os_params: Field::read("os_params", wire.os_params)?,
            tags: Field::read("tags", wire.tags.map(|list| list.items))?,
            cloud_init: Field::read("cloud_init", Some(seed))?,
            notes: wire.notes.as_deref().map(Notes::parse).transpose().map_err(WireError::Notes)?,
        };
        let (name, rename_from) = (Field::read("name", wire.name)?, Field::read("rename_from", rename_from)?);
        Ok(InstanceApply {
            name,
            rename_from,
            description,
            absent,
            allow_restart,
            allow_data_loss,
            expected_changes: expected_changes.map(read_expected).transpose()?,
            previous_disks: read_disks("previous_disks", previous_disks)?,
            previous_nics: devices("previous_nics", previous_nics)?,
        })
    }
    fn write(self) -> v1::InstanceApply {
        let InstanceApply {
            name,
            rename_from,
            description,
            absent,
            allow_restart,
            allow_data_loss,
            expected_changes,
            previous_disks,
            previous_nics,
        } = self;
        let description = Some(instance_description(&name, description));
        v1::InstanceApply {
            description,
            absent,
            allow_restart,
            allow_data_loss,
            rename_from: rename_from.write(),
            expected_changes: expected_changes.map(write_expected),
            previous_disks: previous_disks.as_deref().map(write_disks),
            previous_nics: previous_nics.map(|nics| v1::DeviceList { items: write_devices(&nics) }),
        }
    }
}

fn write_disks(disks: &[DiskSettings]) -> v1::DeviceList {
    let mut items = write_devices(disks);
    for (item, disk) in items.iter_mut().zip(disks) {
        item.values.extend(disk.size_mib.map(|mib| ("size".to_owned(), exact_size(mib))));
    }
    v1::DeviceList { items }
}

pub fn instance_description(name: &InstanceName, described: InstanceDescription) -> v1::InstanceDescription {
    let mut be_params = described.be.write();
    // The field cannot say that the value is reset.
    let vcpus = be_params.get("vcpus").and_then(|count| count.parse().ok());
    if vcpus.is_some() {
        be_params.remove("vcpus");
    }
    v1::InstanceDescription {
        name: name.to_string(),
        project: described.project.write(),
        os: described.os.write(),
        disk_template: described.template.write(),
        node: described.node.write(),
        memory: be_params.remove("maxmem").map(|text| text.parse().map_or(text, exact_size)),
        vcpus,
        protected: be_params.remove("protected").map(|text| text == "True"),
        running: described.running,
        disks: described.disks.as_deref().map(write_disks),
        nics: described.nics.map(|nics| v1::DeviceList { items: write_devices(&nics) }),
        hv_params: described.hv.write(),
        be_params,
        os_params: described.os_params.write(),
        tags: described.tags.write().map(|items| v1::TextList { items }),
        ssh_keys: write_list(described.cloud_init.ssh_keys),
        user_data: described.cloud_init.user_data.write(),
        notes: described.notes.map(|notes| notes.as_str().to_owned()),
    }
}

fn read_connections(
    network: &str,
    wire: v1::DeviceList,
) -> Result<BTreeMap<GroupName, Connection>, WireError> {
    fields::count("connections", wire.items.len(), CONNECTIONS_MAX, "expected at most 32")?;
    let right = "a connection has only the keys group, mode, link and vlan";
    check_keys("connections", Some(&wire), ["group", "mode", "link", "vlan"], right)?;
    let mut all = BTreeMap::new();
    for mut item in wire.items {
        let mode = item.values.remove("mode").unwrap_or_else(|| "bridged".to_owned());
        let [group, link, vlan] =
            ["group", "link", "vlan"].map(|key| item.values.remove(key).unwrap_or_default());
        let NetworkConnect { group, mode, link, vlan, .. } =
            Message::read(v1::NetworkConnect { network: network.to_owned(), group, mode, link, vlan })?;
        if all.insert(group.clone(), Connection { mode, link, vlan }).is_some() {
            return Err(WireError::wrong(
                "connections",
                group.as_str(),
                "a group can have only one connection",
            ));
        }
    }
    Ok(all)
}

impl Message for NetworkApply {
    type Wire = v1::NetworkApply;
    fn read(
        v1::NetworkApply { description, absent, rename_from, expected_changes }: Self::Wire,
    ) -> Result<Self, WireError> {
        let wire = description.ok_or(WireError::Missing { field: "description" })?;
        let name = NetworkName::read("name", wire.name)?;
        let description = NetworkDescription {
            subnet: Field::read("subnet", wire.subnet)?,
            gateway: Field::read("gateway", wire.gateway)?,
            subnet6: Field::read("subnet6", wire.subnet6)?,
            gateway6: Field::read("gateway6", wire.gateway6)?,
            mac_prefix: Field::read("mac_prefix", wire.mac_prefix)?,
            dns: read_list("dns", wire.dns)?,
            spoof_filter: wire.spoof_filter,
            security_groups: Field::read("security_groups", wire.security_groups.map(|list| list.items))?,
            reserved: read_list("reserved", wire.reserved)?,
            tags: Field::read("tags", wire.tags.map(|list| list.items))?,
            connections: wire.connections.map(|list| read_connections(name.as_str(), list)).transpose()?,
        };
        Ok(NetworkApply {
            name,
            rename_from: Field::read("rename_from", rename_from)?,
            description,
            absent,
            expected_changes: expected_changes.map(read_expected).transpose()?,
        })
    }
    fn write(self) -> v1::NetworkApply {
        let description = Some(network_description(&self.name, self.description));
        v1::NetworkApply {
            description,
            absent: self.absent,
            rename_from: self.rename_from.write(),
            expected_changes: self.expected_changes.map(write_expected),
        }
    }
}

pub fn network_description(name: &NetworkName, described: NetworkDescription) -> v1::NetworkDescription {
    let connection = |(group, it): (GroupName, Connection)| {
        let pairs =
            [("group", group.as_str()), ("mode", it.mode.as_str()), ("link", &it.link), ("vlan", &it.vlan)];
        v1::DeviceSettings {
            values: crate::convert::params::map(pairs.into_iter().filter(|(_, value)| !value.is_empty())),
        }
    };
    v1::NetworkDescription {
        name: name.to_string(),
        subnet: described.subnet.write(),
        gateway: described.gateway.write(),
        subnet6: described.subnet6.write(),
        gateway6: described.gateway6.write(),
        mac_prefix: described.mac_prefix.write(),
        dns: write_list(described.dns),
        spoof_filter: described.spoof_filter,
        security_groups: described.security_groups.write().map(|items| v1::TextList { items }),
        reserved: write_list(described.reserved),
        tags: described.tags.write().map(|items| v1::TextList { items }),
        connections: described
            .connections
            .map(|all| v1::DeviceList { items: all.into_iter().map(connection).collect() }),
    }
}

impl Message for SecurityGroupApply {
    type Wire = v1::SecurityGroupApply;
    fn read(
        v1::SecurityGroupApply { description, absent, expected_changes }: Self::Wire,
    ) -> Result<Self, WireError> {
        let wire = description.ok_or(WireError::Missing { field: "description" })?;
        Ok(SecurityGroupApply {
            name: Field::read("name", wire.name)?,
            rules: read_list("rules", wire.rules)?,
            absent,
            expected_changes: expected_changes.map(read_expected).transpose()?,
        })
    }
    fn write(self) -> v1::SecurityGroupApply {
        let description =
            v1::SecurityGroupDescription { name: self.name.into(), rules: write_list(self.rules) };
        v1::SecurityGroupApply {
            description: Some(description),
            absent: self.absent,
            expected_changes: self.expected_changes.map(write_expected),
        }
    }
}

/// Reads the operation of a request for a plan.
pub fn change(wire: Option<v1::plan_change_request::Change>) -> Result<Op, WireError> {
    use v1::plan_change_request::Change;
    Ok(match wire.ok_or(WireError::Missing { field: "change" })? {
        Change::Instance(wire) => InstanceApply::read(wire)?.into(),
        Change::Network(wire) => NetworkApply::read(wire)?.into(),
        Change::SecurityGroup(wire) => SecurityGroupApply::read(wire)?.into(),
    })
}

/// Converts the plan of an operation, without the object's present state.
pub fn plan(mut op: Op, plan: ChangePlan) -> v1::ChangePlan {
    let destroys_data = plan.destroys_data();
    let restarts = plan.restarts();
    let expected = Some(ExpectedChanges::of(&plan));
    if let Op::InstanceApply(apply) = &mut op {
        // The job compares again, and must not remove a disk that was added after a harmless plan.
        apply.allow_data_loss &= destroys_data;
        apply.expected_changes = expected;
    } else if let Op::SecurityGroupApply(apply) = &mut op {
        apply.expected_changes = expected;
    } else if let Op::NetworkApply(apply) = &mut op {
        apply.expected_changes = expected;
    }
    let action = match plan.action {
        Action::None => "none",
        Action::Create => "create",
        Action::Update => "update",
        Action::Delete => "delete",
    };
    let step = |step: &PlannedStep| v1::PlannedStep {
        op_id: step.op.row().op_id.to_owned(),
        title: step.op.title(),
        operation: Some(step.op.redacted().into()),
        restarts: step.restarts,
        destroys_data: step.destroys_data(),
    };
    let differences = plan.differences.into_iter().map(|it| v1::FieldDifference {
        field: it.field().to_owned(),
        path: it.path,
        current: it.current,
        desired: it.desired,
    });
    let precondition =
        plan.object.map(|uuid| v1::Precondition { uuid: Some(uuid.write()), serial: plan.serial });
    v1::ChangePlan {
        action: action.to_owned(),
        differences: differences.collect(),
        steps: plan.steps.iter().map(step).collect(),
        restarts,
        destroys_data,
        warnings: plan.steps.into_iter().flat_map(|step| step.warnings).collect(),
        refusal: plan.refusal.map(|why| {
            let cause = op.cause_of(&why);
            v1::PlanRefusal {
                info: Some(cause_info(&cause)),
                cause: Some(cause.into()),
                message: why.message,
            }
        }),
        submit: Some(v1::SubmitRequest { operation: Some(op.into()), precondition, ..Default::default() }),
        ..Default::default()
    }
}
