//! Test fixtures shared by the crates that display jobs.

use muster_proto::v1::{
    Captured, ErrorKind, Job, JobError, JobStatus, Objection, ScriptOutcome, ScriptResult,
    script_outcome::Kind,
};

/// A script that ended so.
pub fn script(name: &str, kind: Kind, stdout: &[u8], stderr: &[u8]) -> ScriptResult {
    let output = |bytes: &[u8], name: &str| Captured {
        head: bytes.to_vec(),
        tail: Vec::new(),
        total_bytes: u64::try_from(bytes.len()).unwrap_or(u64::MAX),
        path: format!("/var/lib/muster/node/runs/{name}"),
    };
    ScriptResult {
        name: name.to_owned(),
        outcome: Some(ScriptOutcome { kind: Some(kind) }),
        duration_ms: 41,
        stdout: Some(output(stdout, "1.out")),
        stderr: Some(output(stderr, "1.err")),
        notes: Vec::new(),
        same_as: None,
        origin: None,
    }
}

/// A job that two nodes denied.
pub fn denied() -> Job {
    let objection = |node: &str, script| Objection { node: node.to_owned(), script, reason: None };
    let mut large = script("30-large", Kind::KilledSignal(9), b"begin\n", b"");
    large.stdout =
        large.stdout.map(|output| Captured { tail: b"end\n".to_vec(), total_bytes: 1_000_000, ..output });
    large.notes = vec!["a child was left behind".to_owned()];
    Job {
        id: 17,
        op_id: "OP_INSTANCE_START".to_owned(),
        summary: "INSTANCE_START(web1)".to_owned(),
        title: "start of web1".to_owned(),
        status: JobStatus::Error.into(),
        error: Some(JobError {
            cause: None,
            info: None,
            kind: ErrorKind::Denied.into(),
            message: "denied by hooks on node1, node2".to_owned(),
            objections: vec![
                objection(
                    "node1",
                    Some(script(
                        "10-check",
                        Kind::FailedCode(3),
                        b"asked\nfor web1\n",
                        b"not \x1b[1mallowed",
                    )),
                ),
                objection("node2", Some(script("20-limit", Kind::TimedOutLimitMs(1000), b"", b""))),
                objection("node2", Some(large)),
                Objection {
                    node: "node2".to_owned(),
                    script: None,
                    reason: Some("could not read the directory".to_owned()),
                },
            ],
        }),
        ..Job::default()
    }
}
