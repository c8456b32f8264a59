//! `ListHooks`: this node's hook directories, with the scripts that would run and any problems.

use muster_core::hooks::HooksVersion;
use muster_host::{
    error_chain,
    hook_scripts::{CarriageReturn, carriage_returns, guards_of_other_version},
};
use muster_proto::v1;

use crate::{HookRunner, ListedDirectory, ListedScript, hookset::HookSets};

/// Most scripts that are reported for one kind of fault.
const FINDINGS_MAX: usize = 100;

/// Builds the response, without `data_dir`. Blocks.
pub(super) fn list(
    runner: &HookRunner,
    sets: &HookSets,
    version: Option<HooksVersion>,
) -> v1::ListHooksResponse {
    let (directories, failure) = match runner.list() {
        Ok(directories) => (directories, None),
        Err(error) => (Vec::new(), Some(error_chain(&error))),
    };
    let set = sets.current().ok().flatten();
    let set_dir = set.as_ref().map(|set| set.path.as_path());
    let found = carriage_returns(runner.hooks_dir(), set_dir, &directories);
    let misled =
        version.map(|version| guards_of_other_version(runner.hooks_dir(), set_dir, &directories, version));
    let misled = misled.into_iter().flatten().take(FINDINGS_MAX);
    let to_wire =
        |CarriageReturn { path, line, from_cluster }| v1::CarriageReturn { path, line, from_cluster };
    v1::ListHooksResponse {
        hooks_dir: runner.hooks_dir().display().to_string(),
        directories: directories.into_iter().map(listed).collect(),
        failure,
        data_dir: None,
        set_dir: set.as_ref().map(|set| set.path.display().to_string()),
        set_digest: set.map(|set| set.digest.to_string()),
        carriage_returns: found.into_iter().take(FINDINGS_MAX).map(to_wire).collect(),
        other_version_reads: misled
            .map(|(path, variables)| v1::OtherVersionReads { path, variables })
            .collect(),
    }
}

fn listed(directory: ListedDirectory) -> v1::HookDirectory {
    let script = |script: ListedScript| v1::HookScript {
        name: script.name,
        r#unsafe: script.writable_by_others,
        warn_timeout_ms: script.limits.warn_ms,
        kill_timeout_ms: script.limits.kill_ms,
        from_cluster: script.from_cluster,
        copy: script.copy.map(|copy| v1::HookScriptCopy {
            origin: copy.origin.to_string(),
            failure: copy.failure,
            is_standby: false,
        }),
        own_limits: Some(v1::OwnLimits {
            warn_timeout_ms: script.limits.own.warn_ms,
            kill_timeout_ms: script.limits.own.kill_ms,
        }),
    };
    v1::HookDirectory {
        name: directory.name,
        scripts: directory.scripts.into_iter().map(script).collect(),
        skipped: directory.skipped.into_iter().map(Into::into).collect(),
        r#unsafe: directory.writable_by_others,
        failure: directory.failure,
    }
}
