//! The cookbook's scripts without a cluster: their page, their form, and their answers to broken input.

use std::{fs, os::unix::fs::PermissionsExt, path::Path, process::Command};

use serde_json::json;

use super::site::{VERSIONS, examples, install};
use crate::{
    harness::cluster::{Output, devcluster_program, run},
    tidy::files::read,
};

const DIRECTORIES: &str = "# Directories: ";
const LINES_MAX: usize = 21;

struct Recipe {
    name: String,
    text: String,
}

/// Lists the examples that name their directories.
fn recipes() -> Vec<Recipe> {
    let mut all = Vec::new();
    for entry in fs::read_dir(examples()).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        let text = fs::read_to_string(examples().join(&name)).unwrap();
        if name.starts_with(char::is_numeric) && text.contains(DIRECTORIES) {
            all.push(Recipe { name, text });
        }
    }
    all
}

/// Runs an installed script on an operation file.
fn run_script(script: &Path, operation: &str, time: &str) -> Output {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, operation).unwrap();
    let mut command = Command::new(script);
    command.env("GANETI_OPERATION_PATH", file.path()).env("GANETI_JOB_ENDED", time);
    command.envs(
        ["HOOKS_VERSION", "HOOKS_PATH", "HOST_NAME", "JOB_USER", "JOB_ID"]
            .map(|name| (format!("GANETI_{name}"), "1")),
    );
    run(command)
}

#[test]
fn the_page_shows_exactly_the_scripts() {
    let page = read("docs/hooks/cookbook.md");
    let blocks = page.split("```sh\n").skip(1).map(|rest| rest.split("```").next().unwrap());
    let mut shown: Vec<&str> = blocks.collect();
    for Recipe { name, text } in recipes() {
        assert!(page.contains(&format!("`{name}`")), "the page does not name {name}");
        assert!(shown.contains(&text.as_str()), "the page differs from {name}");
        shown.retain(|block| *block != text);
    }
    assert!(shown.is_empty(), "{shown:?}");
}

#[test]
fn the_scripts_are_short_name_no_operation_and_pass_lint() {
    let hooks = tempfile::tempdir().unwrap();
    fs::set_permissions(hooks.path(), fs::Permissions::from_mode(0o755)).unwrap();
    for Recipe { name, text } in recipes() {
        assert!(text.lines().count() <= LINES_MAX, "{name}");
        for word in ["OP_ID", "OP_CODE", "op_id", ".request"] {
            assert!(!text.contains(word), "{name} has {word}");
        }
        install(&name, hooks.path());
    }
    for version in VERSIONS {
        let mut lint = Command::new(devcluster_program().with_file_name("gnt"));
        lint.args(["hooks", "lint", "--hooks-version", version]).arg(hooks.path());
        run(lint).exits(0).says(&["nothing found"]);
    }
}

#[test]
fn a_script_fails_if_jq_does() {
    let hooks = tempfile::tempdir().unwrap();
    fs::write(hooks.path().join("allowed-instances"), "*\n").unwrap();
    fs::write(hooks.path().join("destinations"), "").unwrap();
    for Recipe { name, text } in recipes().into_iter().filter(|recipe| recipe.text.contains("jq ")) {
        install(&name, hooks.path());
        let directory = text.split(DIRECTORIES).nth(1).unwrap().split_whitespace().next().unwrap();
        let script = hooks.path().join(directory).join(&name);
        let file =
            |version: u32| json!({"version": version, "job": {"user": "a", "repair": true}, "effects": []});
        run_script(&script, &file(1).to_string(), "1").exits(0);
        for broken in ["", "{", &file(2).to_string()] {
            let output = run_script(&script, broken, "1");
            assert!(!output.status.success() && output.status.code() != Some(75), "{broken:?}: {output}");
        }
    }
}

#[test]
fn the_memory_limit_counts_grouped_instances() {
    let hooks = tempfile::tempdir().unwrap();
    install("60-memory-limit", hooks.path());
    let effect = json!({
        "kind": "reconfigure",
        "instance": "web1",
        "before": {"memory_mib": 128},
        "after": {"memory_mib": 32768},
        "others": [{"name": "web2", "tags": []}, {"name": "web3", "tags": []}],
    });
    let script = hooks.path().join("effect-reconfigure-pre.d/60-memory-limit");
    let file = json!({"version": 1, "effects": [effect]});
    run_script(&script, &file.to_string(), "1").exits(1).says(&["web1 and 2 more would have"]);
}

#[test]
fn a_late_run_does_not_undo_a_newer_change_of_the_inventory() {
    let hooks = tempfile::tempdir().unwrap();
    install("80-inventory", hooks.path());
    let script = hooks.path().join("effect-rename-post.d/80-inventory");
    for (name, time) in [("new", "2026-12-01T10:00:00.002Z"), ("old", "2026-12-01T10:00:00.001Z")] {
        let after = json!({"uuid": "u", "name": name, "nics": [{"ip": "192.0.2.1"}, {"ip": null}]});
        let file = json!({"version": 1, "effects": [{"before": null, "after": after}]});
        run_script(&script, &file.to_string(), time).exits(0);
    }
    assert_eq!(fs::read_to_string(hooks.path().join("hosts")).unwrap(), "192.0.2.1 new\n");
}

#[test]
fn a_copy_of_the_inventory_script_fails_instead_of_keeping_a_second_record() {
    let state = tempfile::tempdir().unwrap();
    let tree = state.path().join("hook-copies/tree");
    fs::create_dir_all(&tree).unwrap();
    install("80-inventory", &tree);
    let script = tree.join("effect-rename-post.d/80-inventory");
    let file = json!({"version": 1, "effects": []});
    run_script(&script, &file.to_string(), "1").exits(1).says(&["on another host"]);
    assert!(!tree.join("inventory.json").exists());
}
