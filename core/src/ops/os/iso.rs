//! Rules for uploaded ISO images in CD-ROM drives.

use uuid::Uuid;

use crate::{
    calls::{Adjustment, Call, GuestEffect, HotplugChange, MasterCall, NodeCall},
    model::{Cluster, FOREIGN_INSTANCE},
    ops::{Plan, Refusal, Step, StepKind},
    os_image::OsImage,
    params::{HvParams, Overrides},
};

/// Returns the images that a call puts into drives.
fn needed_isos(call: &NodeCall) -> [Option<Uuid>; 2] {
    if let NodeCall::Hotplug {
        change: HotplugChange::Adjust { adjustment: Adjustment::Cdrom(medium) }, ..
    } = call
    {
        return [medium.image.as_ref().map(|(_, uuid)| *uuid), None];
    }
    let described = call.describe();
    match (described.spec, described.guest) {
        (Some(spec), Some((_, GuestEffect::Start))) => spec.cdrom_images,
        _ => [None; 2],
    }
}

/// Makes each node fetch the ISO images that a plan gives a guest there, before the plan stops or changes anything.
pub(in crate::ops) fn add_fetches(plan: &mut Plan, cluster: &Cluster) {
    let isos = Vec::from_iter(cluster.images.values().filter(|image| image.is_iso()));
    if isos.is_empty() {
        return;
    }
    let mut fetches = Vec::new();
    for step in &plan.steps {
        let Call::Node(node, call) = &step.call else { continue };
        let needed = needed_isos(call);
        for &image in isos.iter().filter(|image| needed.contains(&Some(image.uuid))) {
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
    match cluster.instances.values().find_map(|it| Some((it, removal(&it.params.hv)?))) {
        Some((it, _)) if image.project.is_some_and(|project| project != it.project) => {
            Err(Refusal::in_use(format!("it is the CD-ROM of {FOREIGN_INSTANCE}")))
        }
        Some((it, change)) => refuse(it.name.as_str(), format!("gnt-instance modify {change} {}", it.name)),
        None => Ok(()),
    }
}
