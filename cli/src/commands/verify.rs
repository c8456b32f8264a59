//! `gnt-cluster verify`: the master's findings and, with hook interface version 2, those of the site's verify hooks.

use muster_client::words::scripts::merged;
use muster_client::{Master, answer};
use muster_core::{
    ops::{ClusterVerify, Op},
    verify::VerifyCode,
};
use muster_host::{VERSION, is_older_release};
use muster_proto::v1::{
    ClusterInfo, ErrorKind, Job, ListNodesRequest, Objection, VerifyFinding, VerifyRequest, VerifyResponse,
};

use super::{cluster, operation, show::warn_of_old_hosts};
use crate::{
    args::{ConnectionFlags, OperationFlags, VerifyFlags},
    exit::Failure,
    output::{
        cluster as render,
        denial::{script_text_raw, succeeded},
        note, print, print_json,
        progress::Detail,
        text::visible_line,
    },
};

/// Findings of scripts have the code of findings about hooks.
const CODE: &str = VerifyCode::NodeHooks.as_str();
/// The code of the N+1 memory check.
const N_PLUS_ONE: &str = VerifyCode::NodeNPlusOne.as_str();
/// The findings of `verify-disks`, including the nodes that could not be checked.
const DISK_CODES: &[VerifyCode] = &[
    VerifyCode::NodeDisk,
    VerifyCode::InstanceMirror,
    VerifyCode::NodeStorage,
    VerifyCode::NodeUnreachable,
    VerifyCode::NodeOffline,
];
/// The findings of `redist-conf`.
const CONFIGURATION_CODES: &[VerifyCode] =
    &[VerifyCode::NodeCopy, VerifyCode::NodeUnreachable, VerifyCode::NodeEpoch, VerifyCode::ClusterEpoch];

/// Runs `gnt-cluster verify-disks`.
pub(super) async fn disks(connection: &ConnectionFlags, as_json: bool) -> Result<(), Failure> {
    only(connection, DISK_CODES, as_json).await
}

/// Runs `gnt-cluster redist-conf`.
pub(super) async fn configuration(connection: &ConnectionFlags, as_json: bool) -> Result<(), Failure> {
    note(
        "nothing is copied: the master distributes the configuration by itself, and gnt-hooks sync the hook scripts",
    );
    only(connection, CONFIGURATION_CODES, as_json).await
}

/// Reports the master's findings with some codes.
async fn only(connection: &ConnectionFlags, codes: &[VerifyCode], as_json: bool) -> Result<(), Failure> {
    let master = Master::connect(connection).await?;
    let mut check = answer(master.queries().verify(VerifyRequest {})).await?;
    check.findings.retain(|finding| codes.iter().any(|code| code.as_str() == finding.code));
    check.advice.clear();
    let printed = show(&check, as_json);
    if render::has_errors(&check) { Err(Failure::Told) } else { printed }
}

fn show(check: &VerifyResponse, as_json: bool) -> Result<(), Failure> {
    if as_json { print_json(&render::verify_json(check)) } else { print(&render::verify_text(check)) }
}

/// Formats a finding as Ganeti's `--error-codes` does, on one line.
fn coded(finding: &VerifyFinding) -> String {
    let VerifyFinding { error, code, object_type, object, text, .. } = finding;
    let severity = if *error { "ERROR" } else { "WARNING" };
    let text = text.lines().map(str::trim).collect::<Vec<_>>().join(" ");
    visible_line(&format!("  - {severity}:{code}:{object_type}:{object}:{text}")) + "\n"
}

pub(super) async fn run(connection: &ConnectionFlags, flags: &VerifyFlags) -> Result<(), Failure> {
    let master = Master::connect(connection).await?;
    let info = cluster::get(&master).await?;
    let detail = if flags.verbose { Detail::Everything } else { Detail::Brief };
    let own =
        if scripts_are_asked(&info) { site_findings(&master, &info.name, detail).await? } else { Vec::new() };
    let mut check = answer(master.queries().verify(VerifyRequest {})).await?;
    check.findings.extend(own);
    check.findings.retain(|finding| !flags.no_nplus1_mem || finding.code != N_PLUS_ONE);
    check
        .findings
        .iter_mut()
        .for_each(|finding| finding.error &= !flags.ignore_errors.contains(&finding.code));
    let printed = match flags.error_codes {
        true => print(&check.findings.iter().map(coded).collect::<String>()),
        false => show(&check, flags.output.json),
    };
    // A master of an older release names the upgraded hosts instead.
    if is_older_release(&info.version, VERSION) {
        let listed = answer(master.queries().list_nodes(ListNodesRequest::default())).await?;
        warn_of_old_hosts(&master, &listed.nodes).await;
    }
    if render::has_errors(&check) { Err(Failure::Told) } else { printed }
}

/// Interface version 1 has no hooks of a verification.
fn scripts_are_asked(info: &ClusterInfo) -> bool {
    info.hooks.as_ref().and_then(|hooks| hooks.version) == Some(2)
}

/// Runs the site's scripts on all nodes, by a job; one that is not taken is a warning: the rest is worth knowing.
async fn site_findings(
    master: &Master,
    cluster: &str,
    detail: Detail,
) -> Result<Vec<VerifyFinding>, Failure> {
    let flags = OperationFlags::default();
    let id = match operation::submit(master, Op::from(ClusterVerify {}).into(), &flags).await {
        Ok(id) => id,
        Err(failure) if failure.code() == 1 => {
            let why = failure.text().unwrap_or_default();
            let text = format!("the site's verify hooks were not run: {why}");
            return Ok(vec![finding(false, "cluster", cluster, text)]);
        }
        Err(failure) => return Err(failure),
    };
    let job = operation::follow_or_leave(master, id, detail).await?;
    Ok(findings(&job, cluster))
}

fn findings(job: &Job, cluster: &str) -> Vec<VerifyFinding> {
    if succeeded(job) {
        return Vec::new();
    }
    let error = job.error.clone().unwrap_or_default();
    if error.objections.is_empty() {
        let why = if error.message.is_empty() { "it was canceled" } else { &error.message };
        let text = format!("the site's verify hooks (job {}) did not finish: {why}", job.id);
        return vec![finding(true, "cluster", cluster, text)];
    }
    // A script in global-pre.d may have kept the site's own checks from running.
    let folder = if error.kind() == ErrorKind::Denied { "pre hooks" } else { "cluster-verify-post.d" };
    // The others of a group have no output of their own.
    let is_shared =
        error.objections.iter().any(|it| it.script.as_ref().is_some_and(|script| script.same_as.is_some()));
    let objections = if is_shared { merged(&error.objections) } else { error.objections.clone() };
    objections.iter().map(|objection| objection_finding(objection, folder)).collect()
}

fn objection_finding(objection: &Objection, folder: &str) -> VerifyFinding {
    let reason = objection.reason.clone().unwrap_or_default();
    let text = match &objection.script {
        Some(script) => {
            let remark = if reason.is_empty() { reason } else { format!("    {reason}\n") };
            // One of the global directory has the directory before its name.
            let place = if script.name.contains('/') { String::new() } else { format!("{folder}/") };
            format!("{place}{}{remark}", script_text_raw(script, &objection.node))
        }
        None => format!("{folder}: {reason}"),
    };
    let script = objection.script.clone();
    VerifyFinding { script, ..finding(true, "node", &objection.node, text.trim_end().to_owned()) }
}

fn finding(error: bool, object_type: &str, object: &str, text: String) -> VerifyFinding {
    VerifyFinding {
        error,
        object_type: object_type.to_owned(),
        object: object.to_owned(),
        code: CODE.to_owned(),
        text,
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use muster_proto::v1::{Captured, JobError, JobStatus, ScriptResult};

    use super::*;

    #[test]
    fn a_scripts_failure_is_a_finding_with_node_script_and_lines() {
        let stdout = Captured { head: b"md0 is degraded\n".to_vec(), total_bytes: 16, ..Captured::default() };
        let script =
            ScriptResult { name: "10-raid".to_owned(), stdout: Some(stdout), ..ScriptResult::default() };
        let objection = Objection { node: "node2".to_owned(), script: Some(script), reason: None };
        let job = Job {
            id: 7,
            status: JobStatus::Error.into(),
            error: Some(JobError { objections: vec![objection], ..JobError::default() }),
            ..Job::default()
        };
        let [found] = &findings(&job, "dev")[..] else { panic!("one finding") };
        assert_eq!((found.error, found.object.as_str(), found.code.as_str()), (true, "node2", CODE));
        assert!(found.text.starts_with("cluster-verify-post.d/10-raid: "), "{}", found.text);
        assert!(found.text.contains("md0 is degraded"), "{}", found.text);
        let canceled = Job { status: JobStatus::Canceled.into(), id: 8, ..Job::default() };
        assert!(findings(&canceled, "dev")[0].text.contains("(job 8) did not finish: it was canceled"));
        let done = Job { status: JobStatus::Success.into(), ..Job::default() };
        assert_eq!(findings(&done, "dev"), []);
    }
}
