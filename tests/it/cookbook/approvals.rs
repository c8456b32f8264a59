//! The modes of guards, and approvals (hook rules G1 to G5).

use muster_proto::v1::{Approval, JobStatus};

use super::site::Site;
use crate::harness::{ask::warnings, cluster::wait_for};

const DIRECTORY: &str = "effect-destroy-data-pre.d";

/// A site whose guard `30-ask` wants the group `dba` to approve each loss of data.
struct Approving {
    site: Site,
    /// The tokens of an operator, and of two in the group.
    ann: String,
    bob: String,
    eve: String,
}

impl Approving {
    fn new() -> Self {
        let site = Site::new(2, "2");
        let ann = site.operator("ann", "");
        let [bob, eve] = ["bob", "eve"].map(|name| site.operator(name, "--groups dba"));
        ["db1", "db2", "db3"].iter().for_each(|name| site.add(name, ""));
        site.cluster.script(1, DIRECTORY, "30-ask", "echo data would be lost; exit 1");
        site.ok("hooks mode 30-ask approve=dba");
        Approving { site, ann, bob, eve }
    }

    /// Waits until a job asks with other effects than these.
    #[track_caller]
    fn asked(&self, id: u64, not: &str) -> Approval {
        let mut approval = None;
        wait_for("the request", || {
            approval = self.site.cluster.job(id).approval.filter(|it| it.digest != not);
            approval.is_some()
        });
        approval.unwrap()
    }

    #[track_caller]
    fn submit(&self, token: &str, line: &str) -> u64 {
        let id = self.site.submit(token, line);
        self.asked(id, "");
        id
    }

    fn end(&self, id: u64) -> JobStatus {
        self.site.cluster.job_end(id).status()
    }
}

#[test]
fn g1_a_denial_in_the_mode_warn_is_shown_and_the_job_goes_on() {
    let site = Site::new(2, "2");
    site.install("60-memory-limit");
    site.cluster.script(1, "instance-place.d", "10-veto", "echo node2 is too old");
    site.ok("hooks mode 60-memory-limit warn");
    site.ok("hooks mode instance-place.d/10-veto warn");
    site.ok("hooks mode 61-misspelt warn").says(&["no node has a guard 61-misspelt"]);
    site.gnt("hooks mode 60-memory-limit off").exits(2).says(&["enforce, warn or approve=GROUP"]);
    site.gnt("hooks mode global-post.d/90-log warn").exits(1).says(&["has no effect in global-post.d"]);
    site.ok("hooks modes").says(&["60-memory-limit", "warn"]);

    let added = site.ok("instance add -t diskless -n node2 -o none --no-start -m 32G big");
    added.says(&["big would have 32768 MiB", "is too old", "not enforced"]);
    assert!(warnings(&site.cluster.last_job()).iter().any(|it| it.contains("32768 MiB")));
    site.ok("hooks mode effect-reconfigure-pre.d/60-memory-limit enforce");
    site.denies("instance modify -m 48G big", "big would have 49152 MiB");
    site.ok("instance add -t diskless -n node2 -o none --no-start -m 32G second");
    site.ok("hooks mode 60-memory-limit enforce");
    site.denies("instance add -t diskless -n node2 -o none --no-start -m 32G third", "32768 MiB");
}

#[test]
fn g2_a_job_waits_for_a_decision_which_the_audit_trail_keeps() {
    let it = Approving::new();
    let Approving { site, ann, bob, .. } = &it;
    let [first, second] = ["db1", "db2"].map(|name| it.submit(ann, &format!("instance remove -f {name}")));
    site.ok(&format!("job info {first}")).says(&["group dba", "data would be lost", "destroy disk"]);
    site.with_token(ann, "instance remove -f --dry-run db3").exits(1).says(&["approval by the group dba"]);
    // The waiting job holds no lock, and a retry is no approval.
    site.ok("instance add-tags db1 old");
    site.ok_with_token(bob, &format!("job retry {second}"));
    site.cluster.devcluster(&["kill", "master"]).exits(0);
    site.cluster.devcluster(&["start", "master"]).exits(0);
    it.asked(second, "");

    site.with_token(bob, &format!("job approve {first}")).exits(2).says(&["--reason"]);
    site.ok_with_token(bob, &format!("job approve --reason CHG-1 {first}"));
    site.ok_with_token(bob, &format!("job reject --reason 'still in use' {second}"));
    assert_eq!((it.end(first), it.end(second)), (JobStatus::Success, JobStatus::Error));
    site.ok(&format!("job info {second}")).says(&["rejected by", "bob", "still in use"]);
    site.with_token(bob, &format!("job approve --reason late {second}")).exits(1).says(&["not waiting"]);
    assert_eq!(site.list("instance list", "name"), "db2 db3");
    site.ok("cluster audit --action DecideJob").says(&[
        "bob",
        "approve the effects",
        "CHG-1",
        "still in use",
    ]);
}

#[test]
fn g2_an_approval_counts_only_for_the_effects_that_were_shown() {
    let it = Approving::new();
    let Approving { site, ann, bob, .. } = &it;
    site.add("db", "");
    for name in ["scratch", "ledger"] {
        site.ok(&format!("instance modify --disk add:size=1M,name={name} db"));
    }
    let [first, second] = [(); 2].map(|()| it.submit(ann, "instance modify -f --disk 1:remove db"));
    let seen = it.asked(second, "");
    assert!(seen.effects.iter().any(|text| text.contains("scratch")), "{seen:?}");
    site.ok_with_token(bob, &format!("job approve --reason scratch {first}"));
    assert_eq!(it.end(first), JobStatus::Success);

    site.ok_with_token(bob, &format!("job approve --effects {} --reason scratch {second}", seen.digest));
    let changed = it.asked(second, &seen.digest);
    assert!(changed.effects.iter().any(|text| text.contains("ledger")), "{changed:?}");
    for flags in [String::new(), format!("--effects {}", seen.digest)] {
        site.with_token(bob, &format!("job approve {flags} --reason again {second}")).exits(1);
    }
    assert_eq!(site.cluster.instance("db").disks.len(), 2);
    site.ok_with_token(bob, &format!("job approve --effects {} --reason ledger {second}", changed.digest));
    assert_eq!(it.end(second), JobStatus::Success);
}

#[test]
fn g3_a_crash_denies_and_the_cluster_s_own_jobs_pass() {
    let it = Approving::new();
    let site = &it.site;
    for body in ["kill -SEGV $$", "no-such-program", "# HOOK_KILL_TIMEOUT = 1s\nsleep 60"] {
        site.cluster.script(1, DIRECTORY, "30-ask", body);
        site.denies("instance remove -f db1", "denied by hooks");
    }
    site.ok("instance add -t diskless -n node2 -o none -B on_failure=restart web");
    site.cluster.script(1, "effect-start-pre.d", "30-ask", "echo ask first; exit 1");
    site.crash("web");
    wait_for("the restart", || site.list("job list", "summary,status").contains("START(web):success"));
    let restart = site.cluster.jobs().into_iter().find(|job| job.summary.contains("START(web)")).unwrap();
    assert!(warnings(&site.cluster.job(restart.id)).iter().any(|it| it.contains("need no approval")));
}

#[test]
fn g4_the_approver_is_another_person_of_the_group() {
    let it = Approving::new();
    let Approving { site, ann, bob, eve } = &it;
    let refused = |token: &str, id: u64, why: &str| {
        site.with_token(token, &format!("job approve --reason fine {id}")).exits(1).says(&[why]);
    };
    let own = it.submit(bob, "instance remove -f db1");
    refused(ann, own, "is not in the group dba");
    refused(bob, own, "needs another person");
    refused(&site.ok("token add bob laptop").stdout, own, "needs another person");
    site.ok_with_token(eve, &format!("job approve --reason fine {own}"));
    assert_eq!(it.end(own), JobStatus::Success);

    let of_admin = site.cluster.submit("instance remove -f db2");
    it.asked(of_admin, "");
    refused(bob, of_admin, "was made by the job's submitter");
    site.ok(&format!("job cancel {of_admin}"));

    site.ok("project add pay");
    site.add("ledger", "--project pay");
    site.ok("user add --no-password pam");
    site.ok("grant add --user pam --project pay --role admin");
    let pam = site.ok("token add pam laptop").stdout;
    site.ok("user add --no-password --project pay pay.ci");
    site.ok("grant add --user pay.ci --project pay --role operator");
    // A project's own user has no groups, but a script can take its retry for an approval.
    site.cluster.unscript(1, DIRECTORY, "30-ask");
    site.install("30-second-person");
    site.ok(&format!("hooks policy set {DIRECTORY} defer=on defer_interval=1h"));
    let of_pam = site.submit(&pam, "instance remove -f ledger");
    let mut retry_ms = site.deferred(of_pam, 0);
    for token in
        [site.ok("token add pay.ci by-root"), site.with_token(&pam, "token add pay.ci by-pam").exits(0)]
    {
        site.with_token(&token.stdout, &format!("job retry {of_pam}")).says(&["the job's submitter"]);
        retry_ms = site.deferred(of_pam, retry_ms);
    }
    assert_eq!(site.list("instance list", "name"), "db2 db3 ledger");
}

#[test]
fn a_team_decides_on_the_jobs_that_an_outsider_s_request_has_submitted() {
    let it = Approving::new();
    let Approving { site, ann, bob, .. } = &it;
    site.ok("project add pay");
    site.ok("user add --no-password --groups dba tom");
    site.ok("grant add --user tom --project pay --role operator");
    let tom = site.ok("token add tom laptop").stdout;
    site.cluster.script(1, "effect-create-pre.d", "30-ask", "exit 1");
    let entry = r#"{"instance_name": "new", "project": "pay", "os_type": "none", "disk_template": "diskless", "disks": []}"#;
    site.write("batch.json", &format!("[{entry}]"));
    let parent = site.submit(ann, "instance batch-create $DIR/batch.json");
    let child = site.cluster.job_end(parent).child_jobs[0];
    it.asked(child, "");
    site.with_token(bob, &format!("job approve --reason all {parent}"))
        .exits(1)
        .says(&[&format!("decide on {child}")]);
    site.ok_with_token(&tom, &format!("job approve --reason ours {child}"));
    assert_eq!(it.end(child), JobStatus::Success);
    let other = it.submit(ann, "instance remove -f db1");
    site.with_token(&tom, &format!("job approve --reason theirs {other}")).exits(1);

    site.ok("instance add-tags --dry-run new prod").says(&["tags +prod"]);
    site.ok("user add --dry-run --no-password --groups admins eve2").says(&["add user eve2: groups +admins"]);
}

#[test]
fn g5_a_waiting_job_is_a_problem_that_targets_hear_of() {
    let it = Approving::new();
    let Approving { site, ann, bob, .. } = &it;
    let log = site.cluster.dir().join("events");
    site.cluster.script(1, "problem-open-post.d", "10-log", &format!("env >> {}", log.display()));
    let id = it.submit(ann, "instance remove -f db1");
    wait_for("the event", || site.exists("events") && site.read("events").contains("EJOBAPPROVAL"));
    let command = format!("gnt-job approve --effects {} --reason TEXT {id}", it.asked(id, "").digest);
    site.gnt("cluster status").says(&["EJOBAPPROVAL", "group dba", &command, "destroy disk"]);
    site.ok_with_token(bob, &format!("job reject --reason no {id}"));
    wait_for("the problem's end", || !site.gnt("cluster status").stdout.contains("EJOBAPPROVAL"));
}
