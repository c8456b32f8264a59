//! New clients and a master of release 0.2.0, which skips the fields that it does not know.

use std::{collections::BTreeSet, fs};

use prost::Message;
use prost_types::FileDescriptorSet;

use super::{V0_2_0, recorded::release_dir};

/// Lists the fields of a submission that a release would skip. It refuses an unknown operation itself.
fn skipped_by(release: &str) -> BTreeSet<String> {
    let released = fs::read_to_string(release_dir(release).join("interface.txt")).unwrap();
    let files = FileDescriptorSet::decode(muster_proto::DESCRIPTORS).unwrap().file;
    let (mut open, mut seen, mut skipped) = (vec!["SubmitRequest"], BTreeSet::new(), BTreeSet::new());
    while let Some(name) = open.pop() {
        let message = files.iter().flat_map(|file| &file.message_type).find(|it| it.name() == name);
        for field in message.filter(|_| seen.insert(name)).into_iter().flat_map(|it| &it.field) {
            let path = format!("{name}.{}", field.name());
            if released.contains(&format!("\nprotobuf {path} ")) {
                open.extend(field.type_name().strip_prefix(".muster.v1."));
            } else if name != "Operation" {
                skipped.insert(path);
            }
        }
    }
    skipped
}

#[test]
fn clients_handle_every_field_that_a_master_of_0_2_0_would_skip() {
    let handled = [
        "BackupExport.remote",
        "BackupRemove.uuid",
        "ClientCertificateSign.project",
        // Without it, that master refuses the user data.
        "CloudInitChange.any_user_data",
        "DefaultsChange.copy_bandwidth",
        "DefaultsChange.upkeep",
        "DisksReplace.auto",
        "ImportSource.remote",
        // It only changes what the hooks of a dry run see.
        "InstanceAdd.awaits_uploads",
        "InstanceAdd.clone_of",
        "InstanceAdd.notes",
        "InstanceAdd.project",
        "InstanceAdd.uploads",
        "InstanceModify.notes",
        "InstanceModify.project",
        "InstanceModify.runtime_memory_mib",
        // That master applies no policy to a start.
        "InstanceStart.ignore_ipolicy",
        "MirrorsSettle.wait",
        "NetworkAdd.security_groups",
        "NetworkAdd.spoof_filter",
        "NetworkModify.security_groups",
        "NetworkModify.spoof_filter",
        "OsAdd.project",
        "OsAdd.source_sha256",
        "OsRemove.project",
        "ScheduleSettings.drill_every_ms",
        "ScheduleSettings.drill_node",
        "ScheduleSettings.drill_pool",
        "ScheduleSettings.drill_timeout_ms",
        "ScheduleSettings.every_ms",
        "ScheduleSettings.keep_last",
        "ScheduleSettings.locked",
        "ScheduleSettings.projects",
        "ScheduleSettings.remote",
        "ScheduleSettings.time_zone",
        "SubmitRequest.copy_bandwidth",
        "SubmitRequest.precondition",
    ];
    assert_eq!(
        Vec::from_iter(skipped_by(V0_2_0)),
        handled,
        "refuse or translate a new field in client/src/old_master.rs, and list it here"
    );
}

mod long {
    use crate::{copy_failures::released_programs, harness::cluster::Cluster};

    #[test]
    fn options_that_a_master_of_0_2_0_would_ignore_are_refused() {
        let cluster = Cluster::of_build(&released_programs(), &["--nodes", "2"], |_| {});
        cluster.ok("instance add -t file -n node1 -s 1M -o none --no-start web1");
        cluster.ok("backup export -n node2 web1");
        let (export, other) = (cluster.exports().remove(0).uuid, cluster.instance("web1").uuid);
        let image = cluster.dir().join("image");
        std::fs::write(&image, [1; 4096]).unwrap();
        for (line, option) in [
            (format!("backup remove -n node2 --uuid {other} web1").as_str(), "uuid"),
            ("instance modify --notes x web1", "notes"),
            ("instance clone -t file -n node1 -s 1M web1 web2", "clone_of"),
            ("backup export -n node2 --bwlimit 1M web1", "copy_bandwidth"),
            ("backup export -n node2 --remote vault web1", "remote"),
            ("backup schedule modify --remote vault nightly", "remote"),
            ("backup schedule modify --drill-every 7d nightly", "drill_every_ms"),
            ("cluster modify --copy-bandwidth 1M", "defaults.copy_bandwidth"),
            ("cluster modify --upkeep verify_every=1d", "defaults.upkeep"),
            (&format!("os add --max-size 1M data {}", image.display()), "--max-size"),
        ] {
            cluster.gnt(line).exits(1).says(&[&format!("0.2.0, which does not support {option}: upgrade")]);
        }
        assert_eq!((cluster.instances().len(), cluster.exports().len()), (1, 1));
        cluster.ok(&format!("backup remove -n node2 --uuid {export} web1"));
        assert!(cluster.exports().is_empty());
    }
}
