//! Checks of a node's hook directories.

use muster_core::{lint::Finding, names::NodeName, verify::VerifyCode};
use muster_proto::v1;

use crate::{leader::health::checks::Findings, nodes::inactive_scripts::InactiveScripts};

/// Why an entry of a hook directory does not run, and what to do, unless it is plain that it is not meant to.
fn skipped_unawares(entry: &v1::SkippedEntry) -> Option<&'static str> {
    match entry.reason() {
        v1::SkipReason::Disabled | v1::SkipReason::Directory | v1::SkipReason::Unspecified => None,
        _ if !is_meant_as_script(&entry.name) => None,
        v1::SkipReason::BadName => Some("its name may only contain letters, digits, _ and -: rename it"),
        v1::SkipReason::NotExecutable => Some("it is not executable: chmod +x"),
        v1::SkipReason::NoExecMount => Some("its filesystem is mounted noexec"),
        v1::SkipReason::DanglingLink => Some("it is a dangling symbolic link"),
        v1::SkipReason::NotAFile => Some("it is not a regular file"),
        v1::SkipReason::Shadowed => {
            Some("it belongs to the cluster's hook set, and a local entry of the same name shadows it")
        }
    }
}

/// Not the notes that people put beside their scripts, nor what editors and packages leave behind.
fn is_meant_as_script(name: &str) -> bool {
    const LEFT_BEHIND: [&str; 9] =
        ["~", ".bak", ".orig", ".old", ".swp", ".rpmsave", ".rpmnew", ".md", ".txt"];
    let is_note = name.starts_with('.') || name.to_ascii_uppercase().starts_with("README");
    !is_note && !name.contains(".dpkg-") && !LEFT_BEHIND.iter().any(|end| name.ends_with(end))
}

/// Takes the copies out of a listing. They have their own checks, and their originals get those of this module.
pub(super) fn without_copies(mut hooks: v1::NodeHooks) -> v1::NodeHooks {
    let Some(list) = &mut hooks.hooks else { return hooks };
    list.directories.retain_mut(|directory| {
        let had_scripts = !directory.scripts.is_empty();
        directory.scripts.retain(|script| script.copy.is_none());
        let had_only_copies = had_scripts && directory.scripts.is_empty() && directory.skipped.is_empty();
        !had_only_copies || directory.r#unsafe
    });
    hooks.unused.retain(|unused| list.directories.iter().any(|directory| directory.name == unused.name));
    hooks
}

pub(super) fn hooks_findings(hooks: &v1::NodeHooks, findings: &mut Findings) {
    let node = &hooks.node;
    if let Some(why) = &hooks.not_reached {
        let text = format!("its hook scripts were not checked: {why}");
        findings.warning("node", node, VerifyCode::NodeHooks, text);
    }
    let Some(list) = &hooks.hooks else { return };
    if let Some(failure) = &list.failure {
        findings.error("node", node, VerifyCode::NodeHooks, format!("{}: {failure}", list.hooks_dir));
    }
    for directory in &list.directories {
        if let Some(failure) = &directory.failure {
            findings.error("node", node, VerifyCode::NodeHooks, format!("{}: {failure}", directory.name));
        }
        if directory.r#unsafe {
            let text =
                format!("{} is writable by users other than root and the daemon's user", directory.name);
            findings.warning("node", node, VerifyCode::NodeHooks, text);
        }
        let is_used = !hooks.unused.iter().any(|unused| unused.name == directory.name);
        for skipped in directory.skipped.iter().filter(|_| is_used) {
            let Some(why) = skipped_unawares(skipped) else { continue };
            let text = format!("{}/{} does not run: {why}", directory.name, skipped.name);
            // A guard that everybody takes for granted.
            match directory.name.ends_with("-pre.d") {
                true => findings.error("node", node, VerifyCode::NodeHooks, text),
                false => findings.warning("node", node, VerifyCode::NodeHooks, text),
            }
        }
        for script in directory.scripts.iter().filter(|script| script.r#unsafe) {
            let path = format!("{}/{}", directory.name, script.name);
            let text = format!("{path} is writable by users other than root and the daemon's user");
            findings.warning("node", node, VerifyCode::NodeHooks, text);
        }
    }
    carriage_return_findings(hooks, list, findings);
    for v1::OtherVersionReads { path, variables } in &list.other_version_reads {
        let text = format!(
            "{path} reads {}, which only the other hook interface version sets, so it may allow what it should deny: see gnt-hooks lint",
            variables.join(", ")
        );
        findings.warning("node", node, VerifyCode::NodeHooks, text);
    }
    if let Some(idle) = InactiveScripts::find(list, &hooks.unused) {
        // A guard that everybody takes for granted.
        match idle.has_guards {
            true => findings.error("node", node, VerifyCode::NodeHooks, idle.text),
            false => findings.warning("node", node, VerifyCode::NodeHooks, idle.text),
        }
    }
    for unused in hooks.unused.iter().filter(|unused| unused.hooks_version.is_none()) {
        let near = unused.nearest.as_ref().map(|near| format!("; did you mean {near}?")).unwrap_or_default();
        findings.warning(
            "node",
            node,
            VerifyCode::NodeHooks,
            format!("no operation uses the directory {}{near}", unused.name),
        );
    }
}

/// Warns of the scripts that block a recovery. Returns advice if that could not be checked.
pub(super) fn recovery_findings(
    rehearsed: Result<Vec<(NodeName, String)>, String>,
    findings: &mut Findings,
) -> Option<String> {
    for (node, why) in rehearsed.iter().flatten() {
        let text = format!(
            "a hook script would block the recovery from its loss ({why}); let jobs with GANETI_REPAIR=True pass, and check with: gnt-hooks rehearse --lose {node}"
        );
        findings.warning("node", node.as_str(), VerifyCode::NodeHooks, text);
    }
    rehearsed.err().map(|why| format!("it is not known whether the hook scripts allow a recovery: {why}; see gnt-hooks rehearse --lose NODE"))
}

fn carriage_return_findings(hooks: &v1::NodeHooks, list: &v1::ListHooksResponse, findings: &mut Findings) {
    for found in &list.carriage_returns {
        let directory = found.path.split('/').next().unwrap_or_default();
        let is_library = directory == "lib";
        if !is_library && hooks.unused.iter().any(|unused| unused.name == directory) {
            continue;
        }
        let Finding { rule, surprise, right, .. } = Finding::carriage_return(found.line);
        let place = if found.from_cluster { "the cluster's hook set" } else { &list.hooks_dir };
        let text =
            format!("{}:{} in {place}: [{}] {surprise}; fix: {right}", found.path, found.line, rule.code());
        // A guard, and what it may source, can allow what it should deny.
        if is_library || directory.ends_with("-pre.d") {
            findings.error("node", &hooks.node, VerifyCode::NodeHooks, text);
        } else {
            findings.warning("node", &hooks.node, VerifyCode::NodeHooks, text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_does_not_list_its_scripts_is_reported() {
        let not_reached = Some("no answer within 15 s".to_owned());
        let hooks = v1::NodeHooks { node: "node2".to_owned(), not_reached, ..v1::NodeHooks::default() };
        let mut findings = Findings::default();
        hooks_findings(&hooks, &mut findings);
        let text = "node2 ENODEHOOKS: its hook scripts were not checked: no answer within 15 s";
        assert_eq!(findings.lines(), [text]);
    }
}
