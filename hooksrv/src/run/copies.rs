//! The part of a run that concerns copies of former masters' scripts (hook rules C2 and C7).

use muster_core::hooks::{Captured, ScriptOutcome, ScriptResult};
use muster_host::hook_scan::ScriptCopy;

/// Returns the result of a copy that this node lacks or cannot bring up to date; `None` for one that may start.
pub(super) fn unusable(copy: &ScriptCopy, name: &str) -> Option<ScriptResult> {
    Some(ScriptResult {
        name: name.to_owned(),
        outcome: ScriptOutcome::NotExecutable { reason: copy.failure.clone()? },
        duration_ms: 0,
        stdout: Captured::default(),
        stderr: Captured::default(),
        notes: Vec::new(),
        same_as: None,
        origin: None,
    })
}

/// Adds the origin to the result of a copy, and the way out if the copy could not start.
pub(super) fn mark(copy: &ScriptCopy, result: &mut ScriptResult) {
    let origin = &copy.origin;
    result.origin = Some(origin.clone());
    result.notes.insert(0, format!("copy from {origin}"));
    if let ScriptOutcome::NotExecutable { reason } = &mut result.outcome {
        reason.push_str(&format!(
            "; install a working script of this name on the master, or have an admin run: gnt-hooks forget {origin} {}",
            copy.script()
        ));
    }
}
