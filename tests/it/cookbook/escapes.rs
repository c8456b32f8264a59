//! The ways around a guard that do not depend on what its script reads.

use muster_proto::v1::{Job, JobStatus};

use super::site::{Site, VERSIONS};
use crate::{
    harness::{ask::is_ended, cluster::wait_for},
    offsite::vault::has_fuse,
};

fn uploads(site: &Site) -> Vec<Job> {
    site.cluster.jobs().into_iter().filter(|job| job.summary.contains("BACKUP_UPLOAD")).collect()
}

#[test]
fn a_failed_upload_is_retried_as_its_user_and_a_cancel_ends_it() {
    if !has_fuse() {
        return;
    }
    let site = Site::new(2, "1");
    site.add("card", "");
    site.add_vault();
    site.ok("user add olga --no-password");
    site.ok("grant add --user olga --role operator");
    let token = site.ok("token add olga ci").stdout;
    // The first upload finds no repository, and the second waits.
    let dir = site.cluster.dir().display();
    let guard = format!(
        "[ $GANETI_OP_ID = OP_BACKUP_UPLOAD ] || exit 0\nif [ -e {dir}/vault ]; then mv {dir}/vault {dir}/gone; else exit 75; fi"
    );
    site.cluster.script(1, "effect-send-offsite-pre.d", "10-trouble", &guard);
    site.ok("hooks policy set effect-send-offsite-pre.d defer=on");
    site.ok_with_token(&token, "backup export --submit --reason audit -n node2 --remote vault card");
    wait_for("the retry waits", || uploads(&site).get(1).is_some_and(|job| job.deferral.is_some()));
    let [first, retry] = &uploads(&site)[..] else { panic!("{:?}", uploads(&site)) };
    assert_eq!(first.status(), JobStatus::Error);
    assert_eq!((&retry.user, &retry.caller, retry.reason.as_str()), (&first.user, &first.caller, "audit"));

    site.ok(&format!("job cancel {}", retry.id));
    wait_for("the cancel", || uploads(&site).iter().all(is_ended));
    assert!(!site.list("backup status", "task,instance").contains("upload:card"));
}

#[test]
fn a_drill_obeys_the_placement_rules_of_its_original() {
    let site = Site::new(3, "1");
    site.add("card", "--tags pci");
    site.ok("backup export -n node2 --incremental card");
    let cage = "[ \"$GANETI_INSTANCE_NAME $GANETI_INSTANCE_TAGS\" != 'card pci' ] || echo node3 is outside";
    site.cluster.script(1, "instance-place.d", "10-cage", cage);
    site.gnt("backup drill -n node3 card").exits(1).says(&["10-cage: is outside"]);
    site.ok(r#"instance modify -B required_nodes=name=="node2" card"#);
    site.gnt("backup drill -n node1 card").exits(1).says(&["required_nodes"]);
    site.ok("backup drill -n node2 card");
}

#[test]
fn an_ovf_package_is_an_import_and_lint_says_so() {
    for version in VERSIONS {
        let site = Site::new(2, version);
        let variable = if version == "1" { "GANETI_INSTANCE_ADD_MODE" } else { "GANETI_ADD_MODE" };
        let log = format!("echo ${variable} >> {}/modes", site.cluster.dir().display());
        site.cluster.script(1, "instance-add-pre.d", "10-mode", &log);
        site.ok("import ovf -t file -n node2 --no-start $DIR/machine.ovf new");
        assert_eq!(site.read("modes"), "import\nimport\n", "the dry run, and the job");

        let lint = "hooks lint $DIR/node1/hooks";
        site.gnt(lint).exits(1).says(&["add-mode", variable]);
        site.cluster.script(1, "instance-add-pre.d", "10-mode", &format!("# It knows of OVF.\n{log}"));
        site.ok(lint);
    }
}
