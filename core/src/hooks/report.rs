//! A node's report of a hook phase: the scripts that ran, those that were skipped, or the reason why there is no report.

use serde::{Deserialize, Serialize};

use crate::{
    names::NodeName,
    text::{from_bytes, visible},
};

/// The outcome of one script, from a closed set (hook rules R1, R4, X4, X8, X9).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind")]
pub enum ScriptOutcome {
    /// Exit status 0.
    Passed,
    /// Any other exit status.
    Failed {
        /// The exit status, 1 to 255.
        code: u8,
    },
    /// Death by a signal that was not ours.
    Killed { signal: i32 },
    /// Over the kill limit; the whole group was ended (X8).
    TimedOut {
        /// The limit in milliseconds.
        limit_ms: u64,
    },
    /// Ended because the phase's budget was used up; the whole group was ended.
    OverBudget {
        /// The budget in milliseconds.
        budget_ms: u64,
    },
    /// Not begun, because the phase's budget was used up before.
    NotBegun {
        /// The budget in milliseconds.
        budget_ms: u64,
    },
    /// The script could not be started (X9).
    NotExecutable {
        /// Why, naming the interpreter where that is the trouble.
        reason: String,
    },
    /// The output passed its bound and the script was ended (X4).
    OutputTooLarge {
        /// The bound in bytes.
        limit_bytes: u64,
    },
    /// Ended because the job was canceled or its master asked for the end.
    Ended,
    /// Nobody knows: the process that watched it is gone.
    Lost,
}

/// A bounded copy of one output stream; the whole stays on the node (hook rule X4).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Captured {
    /// The first bytes, at most 32 KiB; everything when `cut` is false.
    #[serde(with = "bytes_in_json")]
    pub head: Vec<u8>,
    /// The last bytes, at most 32 KiB; empty when nothing was cut.
    #[serde(with = "bytes_in_json")]
    pub tail: Vec<u8>,
    /// The length of the whole in bytes.
    pub total_bytes: u64,
    /// The file on the node that holds the whole.
    pub path: String,
}

impl Captured {
    /// Whether bytes between head and tail are missing here.
    pub fn cut(&self) -> bool {
        u64::try_from(self.head.len() + self.tail.len()).unwrap_or(u64::MAX) < self.total_bytes
    }

    /// Escapes the output for display.
    pub fn visible(&self) -> String {
        visible(&self.text())
    }

    /// Returns the output as it was written, but for `\xNN` in place of invalid UTF-8 and a note where it was cut.
    pub fn text(&self) -> String {
        if self.cut() {
            let missing = self
                .total_bytes
                .saturating_sub(u64::try_from(self.head.len() + self.tail.len()).unwrap_or(u64::MAX));
            format!("{}\n[cut: {missing} bytes]\n{}", from_bytes(&self.head), from_bytes(&self.tail))
        } else {
            from_bytes(&[&self.head[..], &self.tail[..]].concat())
        }
    }
}

/// One script of a directory and how it ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScriptResult {
    /// File name in its directory.
    pub name: String,
    pub outcome: ScriptOutcome,
    /// Monotonic time from start to end in milliseconds.
    pub duration_ms: u64,
    pub stdout: Captured,
    pub stderr: Captured,
    /// Remarks for people: over the warning limit, children left behind, a bad limit line (X7, X8).
    pub notes: Vec<String>,
    /// The node whose script had the same result and output. The output is then kept only with that node's result (hook
    /// rule X10).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub same_as: Option<NodeName>,
    /// The former master that has the original, if the script is a copy (hook rule C2).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<NodeName>,
}

impl ScriptResult {
    /// Returns the result of a script that has not run, or whose run nobody has seen.
    pub fn without_output(name: String, outcome: ScriptOutcome) -> Self {
        ScriptResult {
            name,
            outcome,
            duration_ms: 0,
            stdout: Captured::default(),
            stderr: Captured::default(),
            notes: Vec::new(),
            same_as: None,
            origin: None,
        }
    }
}

/// The reason why an entry of a hook directory is skipped (hook rule D3).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SkipReason {
    /// The name has other characters than `a-zA-Z0-9_-`.
    BadName,
    /// The name ends in `.disabled`.
    Disabled,
    /// The daemon's user may not execute it.
    NotExecutable,
    /// It is executable but its filesystem is mounted noexec.
    NoExecMount,
    Directory,
    /// A link whose target does not exist.
    DanglingLink,
    /// A socket, device or fifo.
    NotAFile,
    /// It is of the cluster's set, and the node has an entry of its own with this name.
    Shadowed,
}

impl SkipReason {
    /// The reason in the words that reports use.
    pub fn text(self) -> &'static str {
        match self {
            SkipReason::BadName => "bad name",
            SkipReason::Disabled => "disabled",
            SkipReason::NotExecutable => "not executable",
            SkipReason::NoExecMount => "no-exec mount",
            SkipReason::Directory => "directory",
            SkipReason::DanglingLink => "dangling link",
            SkipReason::NotAFile => "not a regular file",
            SkipReason::Shadowed => "the cluster's, hidden by the node's own",
        }
    }
}

/// A directory entry that is not run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skipped {
    /// The entry's name, undecodable bytes made visible.
    pub name: String,
    pub reason: SkipReason,
}

/// A reachable node's complete result for one phase.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookResult {
    /// The scripts run, in order.
    pub scripts: Vec<ScriptResult>,
    /// The entries not run.
    pub skipped: Vec<Skipped>,
    /// Set when the node could not run the directory: unreadable, can't spawn, output file not writable (D2, R3).
    pub failure: Option<String>,
    /// The node has neither `global-post.d` nor a post directory of the job's effects; said by nodes that were asked for a
    /// global directory.
    pub global_post_absent: bool,
}

/// The reason why a node's response is missing or incomplete (hook rule R3).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotReached {
    /// In words, certificate trouble named.
    pub reason: String,
    /// The directories of the run that have scripts on the master's host. The master reads them from its disk.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub guards: Vec<String>,
}

impl NotReached {
    pub fn new(reason: String) -> Self {
        NotReached { reason, guards: Vec::new() }
    }
}

/// A node's answer, or its absence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeAnswer {
    /// The node ran its directory to the end.
    Answered(HookResult),
    /// Connection refused, limit passed, TLS failed, or lost on the way; scripts reported before the loss are kept.
    NotReached { why: NotReached, partial: HookResult },
    /// The run's end is unknown: the node lost track of it (a restart in the middle).
    Lost,
}

/// One node's part in a phase.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    pub node: NodeName,
    pub answer: NodeAnswer,
    /// Time from call to answer in milliseconds, as the master measured it.
    pub duration_ms: u64,
}

/// Bytes in JSON, each of them kept: UTF-8 as a string, anything else as an object with their hexadecimal digits.
mod bytes_in_json {
    use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Json<'a> {
        Text(std::borrow::Cow<'a, str>),
        Hex { hex: String },
    }

    pub(super) fn serialize<S: Serializer>(bytes: &[u8], out: S) -> Result<S::Ok, S::Error> {
        let json = match str::from_utf8(bytes) {
            Ok(text) => Json::Text(text.into()),
            Err(_) => Json::Hex { hex: hex::encode(bytes) },
        };
        json.serialize(out)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        let hex = match Json::deserialize(from)? {
            Json::Text(text) => return Ok(text.into_owned().into_bytes()),
            Json::Hex { hex } => hex,
        };
        hex::decode(hex).map_err(|_| D::Error::custom("not hexadecimal digits"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_survives_json_byte_for_byte() {
        for bytes in
            [&b"plain\n"[..], b"\x1b[31mred\x1b[0m\r\n", b"\xff\xfe\0odd", b"", "gr\u{fc}n".as_bytes()]
        {
            let output = Captured { head: bytes.to_vec(), total_bytes: 7, ..Captured::default() };
            let json = serde_json::to_string(&output).unwrap();
            assert_eq!(serde_json::from_str::<Captured>(&json).unwrap(), output, "{json}");
        }
    }
}
