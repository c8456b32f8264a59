//! Compares a description with an instance.

use std::collections::BTreeSet;

use super::{
    description::InstanceDescription,
    devices::DeviceDelta,
    difference::{Difference, Differences, all_values, listed},
};
use crate::{
    cloud_init::{CloudInitChange, SshKey},
    model::Instance,
    ops::{CheckInput, InstanceApply, Op},
    tags::TagObject,
};

/// The part of a description that an instance does not match.
pub(super) struct Delta {
    pub(super) differences: Vec<Difference>,
    /// Only the values that differ, without devices and tags.
    pub(super) values: InstanceDescription,
    pub(super) devices: DeviceDelta,
    /// The addition and the removal of tags.
    pub(super) tags: [Option<Op>; 2],
}

impl Delta {
    /// Without an instance, all that is described differs.
    pub(super) fn of(given: CheckInput<'_>, instance: Option<&Instance>, op: &InstanceApply) -> Self {
        let cluster = given.cluster;
        let now = instance.map(|it| InstanceDescription::of(cluster, it)).unwrap_or_default();
        let (mut out, wanted) = (Differences::default(), &op.description);
        out.value("name", &instance.map(|it| &it.name), &Some(&op.name), ToString::to_string);
        let hv = instance.map(|it| (&it.params.hv, all_values(&cluster.hv_of(it))));
        let be = instance.map(|it| (&it.params.be, all_values(&cluster.be_of(it))));
        let os_params = instance.map(|it| (&it.params.os, cluster.os_params_of(it).to_map()));
        let values = InstanceDescription {
            project: out.value("project", &now.project, &wanted.project, ToString::to_string),
            os: out.value("os", &now.os, &wanted.os, ToString::to_string),
            template: out
                .value("disk_template", &now.template, &wanted.template, |it| it.as_str().to_owned()),
            node: out.value("node", &now.node, &wanted.node, ToString::to_string),
            running: out.value("running", &now.running, &wanted.running, ToString::to_string),
            be: out.params("be_params", be, &wanted.be),
            hv: out.params("hv_params", hv, &wanted.hv),
            os_params: out.params("os_params", os_params, &wanted.os_params),
            cloud_init: compare_seed(&mut out, instance, &now.cloud_init, &wanted.cloud_init),
            notes: out.value("notes", &now.notes, &wanted.notes, |it| it.as_str().to_owned()),
            disks: None,
            nics: None,
            tags: None,
        };
        let mut devices = DeviceDelta::default();
        if let Some(disks) = &wanted.disks {
            devices.compare_disks(&mut out, cluster, instance, disks, op.previous_disks.as_deref());
        }
        if let Some(nics) = &wanted.nics {
            devices.compare_nics(&mut out, given, instance, nics, op.previous_nics.as_deref());
        }
        let tags = out.tags(TagObject::Instance(op.present_name().clone()), &now.tags, &wanted.tags);
        for (name, field) in InstanceDescription::SHORT_FORMS {
            let short = out.0.iter_mut().filter(|it| it.path.strip_prefix("be_params.") == Some(name));
            short.for_each(|it| it.path = field.to_owned());
        }
        Delta { differences: out.0, values, devices, tags }
    }
}

fn compare_seed(
    out: &mut Differences,
    instance: Option<&Instance>,
    now: &CloudInitChange,
    wanted: &CloudInitChange,
) -> CloudInitChange {
    // Their order means nothing to the guest.
    let keys = |seed: &CloudInitChange| {
        Some(BTreeSet::from_iter(SshKey::unique(seed.ssh_keys.as_ref()?).into_iter().map(String::from)))
    };
    let other_keys = out.value("ssh_keys", &keys(now), &keys(wanted), |keys| listed(keys));
    let data =
        instance.map(|it| it.cloud_init.as_ref().map(|seed| seed.user_data.clone()).unwrap_or_default());
    let user_data =
        out.value("user_data", &data, &wanted.user_data, |it| format!("({} bytes)", it.expose().len()));
    CloudInitChange { enabled: None, ssh_keys: other_keys.and(wanted.ssh_keys.clone()), user_data }
}
