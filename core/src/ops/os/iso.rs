//! Rules for uploaded ISO images in CD-ROM drives.

use crate::{
    calls::{Call, GuestEffect, MasterCall},
    model::Cluster,
    ops::{Plan, Refusal, Step, StepKind},
    os_image::OsImage,
    params::{HvParams, Overrides},
};

/// Makes each node on which a plan starts a guest fetch that guest's ISO images, before the plan stops or changes anything.
pub(in crate::ops) fn add_fetches(plan: &mut Plan, cluster: &Cluster) {
    let isos = Vec::from_iter(cluster.images.values().filter(|image| image.is_iso()));
    if isos.is_empty() {
        return;
    }
    let mut fetches = Vec::new();
    for step in &plan.steps {
        let Call::Node(node, call) = &step.call else { continue };
        let described = call.describe();
        let (Some(spec), Some((_, GuestEffect::Start))) = (described.spec, described.guest) else { continue };
        for &image in isos.iter().filter(|image| spec.cdrom_images.contains(&Some(image.uuid))) {
            let call = Call::Master(MasterCall::ImageFetch { image: image.clone(), node: node.clone() });
            fetches.push(Step { call, kind: StepKind::Harmless });
        }
    }
    plan.steps.splice(0..0, fetches);
}

/// Refuses to remove an image without which an instance could not start.
pub(super) fn refuse_in_use(cluster: &Cluster, image: &OsImage) -> Result<(), Refusal> {
    let removal = |hv: &Overrides<HvParams>| {
        let drive = HvParams::CDROMS.into_iter().find(|name| hv.get(name) == Some(image.name.as_str()))?;
        let boots = drive == HvParams::CDROMS[0] && hv.get("boot_order") == Some("cdrom");
        Some(format!("-H {drive}=default{}", if boots { ",boot_order=default" } else { "" }))
    };
    let refuse = |user: &str, command: String| {
        Err(Refusal::in_use(format!("it is the CD-ROM of {user}: first run {command}")))
    };
    if let Some(change) = removal(&cluster.defaults.hv) {
        return refuse("all instances", format!("gnt-cluster modify {change}"));
    }
    if let Some((os, change)) = cluster.defaults.os.iter().find_map(|(os, it)| Some((os, removal(&it.hv)?))) {
        return refuse(&format!("OS {os}"), format!("gnt-os modify {change} {os}"));
    }
    match cluster.instances.values().find_map(|it| Some((&it.name, removal(&it.params.hv)?))) {
        Some((name, change)) => refuse(name.as_str(), format!("gnt-instance modify {change} {name}")),
        None => Ok(()),
    }
}
