//! Which crate may use which, and the pages that describe it.

use std::collections::BTreeSet;
use std::fs;

use super::files::{read, top};

/// Crate, what it may use of this workspace, in the order of the layers.
const USES: [(&str, &[&str]); 18] = [
    ("core", &[]),
    ("host", &["core"]),
    ("proto", &["core", "host"]),
    ("proto/codegen", &[]),
    ("replica", &["host"]),
    ("node", &["core", "host", "proto"]),
    ("outbound", &["host"]),
    ("rehearse", &["core", "host"]),
    ("hooksrv", &["core", "host", "proto", "node", "rehearse"]),
    ("noded", &["core", "host", "proto", "node", "hooksrv"]),
    ("master", &["core", "host", "proto", "replica", "outbound"]),
    ("client", &["core", "host", "proto"]),
    ("cli", &["core", "host", "proto", "client", "rehearse", "outbound"]),
    ("web", &["core", "host", "proto", "client"]),
    ("tests/devcluster", &["host", "proto"]),
    ("tests/sim", &["core", "host", "node", "master"]),
    (
        "tests/fuzz",
        &["core", "host", "proto", "replica", "node", "hooksrv", "noded", "master", "client", "devcluster"],
    ),
    ("tests", &["core", "host", "proto", "devcluster", "sim"]),
];

/// All that `core` depends on.
const CORE_DEPENDENCIES: [&str; 14] = [
    "base64",
    "configparser",
    "hex",
    "humantime",
    "jiff",
    "regex-lite",
    "roxmltree",
    "rpds",
    "serde",
    "serde_json",
    "serde_path_to_error",
    "strsim",
    "thiserror",
    "uuid",
];

fn manifest(name: &str) -> toml::Table {
    read(&format!("{name}/Cargo.toml")).parse().unwrap()
}

fn dependencies(manifest: &toml::Table, section: &str) -> BTreeSet<String> {
    manifest
        .get(section)
        .and_then(|table| table.as_table())
        .map(|table| table.keys().cloned().collect())
        .unwrap_or_default()
}

#[test]
fn dependencies_run_one_way() {
    for (name, allowed) in USES {
        let manifest = manifest(name);
        for section in ["dependencies", "dev-dependencies", "build-dependencies"] {
            for used in dependencies(&manifest, section) {
                if let Some(used) = used.strip_prefix("muster-") {
                    assert!(allowed.contains(&used), "{name} must not use {used} ({section})");
                }
            }
        }
    }
}

#[test]
fn core_depends_on_next_to_nothing() {
    let manifest = manifest("core");
    let allowed: BTreeSet<String> = CORE_DEPENDENCIES.iter().map(|name| (*name).to_owned()).collect();
    assert_eq!(dependencies(&manifest, "dependencies"), allowed);
    let uuid = manifest["dependencies"]["uuid"].to_string();
    assert!(!uuid.contains("\"v4\"") && !uuid.contains("\"v7\""), "core draws no random numbers: {uuid}");
}

#[test]
fn every_crate_is_listed_and_takes_versions_and_lints_from_the_workspace() {
    let workspace: toml::Table = read("Cargo.toml").parse().unwrap();
    let members = workspace["workspace"]["members"].as_array().unwrap();
    let members: BTreeSet<&str> = members.iter().map(|member| member.as_str().unwrap()).collect();
    assert_eq!(members, USES.iter().map(|(name, _)| *name).collect());
    for (name, _) in USES {
        let manifest = manifest(name);
        assert_eq!(manifest["lints"]["workspace"].as_bool(), Some(true), "{name} has the workspace's lints");
        assert_eq!(
            manifest["package"]["name"].as_str(),
            Some(format!("muster-{}", name.rsplit('/').next().unwrap()).as_str())
        );
        for section in ["dependencies", "dev-dependencies", "build-dependencies"] {
            let Some(table) = manifest.get(section).and_then(|table| table.as_table()) else { continue };
            for (used, how) in table {
                let inherited = how.get("workspace").and_then(toml::Value::as_bool) == Some(true);
                assert!(inherited, "{name}: the version of {used} stands in the workspace");
            }
        }
    }
}

/// Features stand in the workspace, so that a part of it and the whole build the same dependencies: the tests go on with what a
/// first `cargo build` has made. The exception is `uuid`: all crates but `core` may draw random ones.
#[test]
fn the_whole_workspace_uses_the_same_features() {
    for (name, _) in USES {
        let manifest = manifest(name);
        for section in ["dependencies", "dev-dependencies", "build-dependencies"] {
            let Some(table) = manifest.get(section).and_then(|table| table.as_table()) else { continue };
            for (used, how) in table.iter().filter(|(used, _)| *used != "uuid") {
                assert!(
                    how.get("features").is_none(),
                    "{name}: the features of {used} stand in the workspace"
                );
            }
        }
    }
}

/// Tests in such a program would never run.
#[test]
fn a_program_whose_tests_are_not_built_is_one_file_without_any() {
    for (name, _) in USES {
        let manifest = manifest(name);
        let programs = manifest.get("bin").and_then(toml::Value::as_array).into_iter().flatten();
        for program in programs.filter(|program| program.get("test").is_some()) {
            let path = format!("{name}/{}", program["path"].as_str().unwrap());
            let text = read(&path);
            assert!(!text.contains("#[test]") && !text.contains("\nmod "), "{path}");
        }
    }
}

#[test]
fn the_architecture_names_every_crate() {
    let text = read("ARCHITECTURE.md");
    for (name, _) in USES {
        assert!(text.contains(&format!("`{name}")), "{name} is not in it");
    }
}

#[test]
fn the_manual_installs_what_the_units_start() {
    let page = read("docs/start/install.md");
    let installed = page.lines().find(|line| line.starts_with("install -t /usr/sbin ")).unwrap();
    let units = fs::read_dir(top().join("deploy/systemd")).unwrap().map(|unit| unit.unwrap().path());
    for unit in units.filter(|unit| unit.extension().is_some_and(|extension| extension == "service")) {
        let text = fs::read_to_string(&unit).unwrap();
        let program = text.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/sbin/")).unwrap();
        let program = program.split_whitespace().next().unwrap();
        assert!(installed.contains(program), "{}: the manual does not install {program}", unit.display());
    }
}

#[test]
fn the_master_has_few_top_level_modules() {
    let entries = fs::read_dir(top().join("master/src")).unwrap().count();
    assert!(entries <= 10, "master/src has {entries} entries: put the new module into its layer");
}
