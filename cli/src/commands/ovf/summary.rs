//! Shows the plan of an import, in the syntax of the options that override it.

use muster_core::{devices::DeviceSettings, ops::InstanceAdd, text};
use muster_proto::v1::OvfImportPlan;

pub(super) fn lines(add: &InstanceAdd, plan: &OvfImportPlan) -> Vec<String> {
    let mut lines = vec![format!("instance {}:", add.name)];
    lines.push(match &add.pool {
        Some(pool) if !add.template.has_copies() => format!("  --pool {pool}"),
        Some(_) | None => format!("  -t {}", add.template.as_str()),
    });
    lines.extend((!add.be.is_empty()).then(|| format!("  -B {}", add.be)));
    lines.push(format!("  -H {}", add.hv));
    for (index, disk) in (0..).zip(&add.disks) {
        let file = plan.files.iter().find(|file| file.disk == index);
        let source = match (file, &disk.volume.adopt) {
            (Some(file), _) => format!("from {:?}", file.name),
            (None, Some(_)) => "adopted".to_owned(),
            (None, None) => "blank".to_owned(),
        };
        let size = disk.size_mib.map(|mib| format!("{}, ", text::size(mib))).unwrap_or_default();
        lines.push(format!("  disk {index}: {size}{source}"));
    }
    for (index, nic) in add.nics.iter().enumerate() {
        let pairs =
            Vec::from_iter(nic.to_pairs().iter().map(|(key, value)| format!("{key}={value}"))).join(",");
        lines.push(format!(
            "  NIC {index}: {}",
            if pairs.is_empty() { "the cluster's defaults" } else { &pairs }
        ));
    }
    lines.extend((!plan.losses.is_empty()).then(|| "not carried over:".to_owned()));
    lines.extend(plan.losses.iter().map(|loss| format!("  {loss}")));
    lines.extend(plan.warnings.iter().map(|warning| format!("warning: {warning}")));
    lines
}
