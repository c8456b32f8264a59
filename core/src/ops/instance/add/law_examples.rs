//! The creations of instances on which the laws run.

use super::{InstanceAdd, import::ImportSource};
use crate::{
    devices::DiskSettings,
    disk_template::DiskTemplate,
    model::Cluster,
    names::OsName,
    ops::{SubmitContext, examples},
};

pub(super) fn all() -> Vec<(Cluster, SubmitContext, InstanceAdd)> {
    let file = examples::instance_add(DiskTemplate::File, None);
    let diskless = InstanceAdd {
        nics: examples::devices(&["0:ip=198.51.100.9"]),
        ..examples::instance_add(DiskTemplate::Diskless, None)
    };
    let mirror = InstanceAdd {
        disks: DiskSettings::from_short_form(Some(1024), Some(64)),
        ..examples::instance_add(DiskTemplate::Mirror, Some("node3"))
    };
    let down =
        InstanceAdd { no_start: true, tags: examples::tags(&["prod", "site:north"]), ..mirror.clone() };
    let import = InstanceAdd {
        disks: Vec::new(),
        os: None,
        source: Some(ImportSource::new(examples::node_name("node2"), "web1".to_owned())),
        ..examples::instance_add(DiskTemplate::Mirror, Some("node3"))
    };
    let installed = InstanceAdd { os: Some(OsName::parse("debian").expect("a good name")), ..mirror.clone() };
    let behind = InstanceAdd { no_wait_for_sync: true, ..installed.clone() };
    let real = [mirror.clone(), installed, behind, down.clone(), import.clone()]
        .map(|op| (examples::in_sync("mail1"), examples::context(), op));
    let mut all: Vec<_> = [file, diskless, mirror, down, import]
        .map(|op| (examples::cluster(), examples::context(), op))
        .into();
    all.extend(real);
    let mirror = examples::instance_add(DiskTemplate::Mirror, Some("node3"));
    let pool = InstanceAdd {
        nics: examples::devices(&["0:network=lan,ip=pool"]),
        ..examples::instance_add(DiskTemplate::Diskless, None)
    };
    let named = InstanceAdd { nics: examples::devices(&["0:network=lan,ip=198.51.100.20"]), ..mirror };
    all.extend([pool, named].map(|op| (examples::networked(), examples::context(), op)));
    let shared = examples::instance_add(DiskTemplate::SharedFile, None);
    all.push((examples::cluster(), examples::context(), shared));
    all.extend(
        examples::creations()
            .into_iter()
            .chain(examples::clones())
            .map(|(cluster, op)| (cluster, examples::context(), op)),
    );
    all
}
