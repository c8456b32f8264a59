//! Runs the tests in `tests/clients`: the API for programs, the Python package, Ansible and OpenTofu.

mod python;

use std::{fs, process::Command};

use muster_core::refusal::Reason;

use crate::harness::{
    cluster::devcluster_program,
    python::{python, tests_dir},
};

fn pytest(file: &str) {
    pytest_matching(file, "");
}

/// Runs the tests that match an expression of pytest's `-k`. It fails if none does.
fn pytest_matching(file: &str, keywords: &str) {
    let mut command = Command::new(python());
    command.args(["-B", "-m", "pytest", "-k", keywords]).arg(tests_dir().join("clients").join(file));
    let status = command.env("MUSTER_BIN", devcluster_program().parent().unwrap()).status().unwrap();
    assert!(status.success(), "{file} has failed ({status})");
}

#[test]
fn every_test_file_is_run() {
    for entry in fs::read_dir(tests_dir().join("clients")).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        assert!(!name.starts_with("test_") || include_str!("clients.rs").contains(&name), "{name}");
    }
}

#[test]
fn the_manual_lists_every_reason() {
    let manual = fs::read_to_string(tests_dir().join("../docs/automation/grpc.md")).unwrap();
    for reason in Reason::ALL {
        assert!(manual.contains(&format!("| `{}` |", reason.as_str())), "{reason:?}");
    }
}

#[test]
fn api() {
    pytest("test_api.py");
}

#[test]
fn standard_grpc() {
    pytest("test_standard_grpc.py");
}

#[test]
fn desired_state() {
    pytest("test_desired_state.py");
}

#[test]
fn python_package() {
    pytest("test_python.py");
}

#[test]
fn python_failover() {
    pytest("test_python_failover.py");
}

#[test]
fn python_install() {
    pytest("test_python_install.py");
}

mod labs {
    use super::*;

    #[test]
    fn ansible() {
        pytest_matching("test_ansible.py", "the_manuals or ansible_doc");
    }

    #[test]
    fn ansible_inventory() {
        pytest("test_ansible_inventory.py");
    }

    #[test]
    fn opentofu() {
        pytest_matching("test_opentofu.py", "the_manuals or only_on_request");
    }
}

mod long {
    use super::*;

    #[test]
    fn ansible() {
        pytest("test_ansible.py");
    }

    #[test]
    fn opentofu() {
        pytest_matching("test_opentofu.py", "not random_edits");
    }

    #[test]
    fn opentofu_random_edits() {
        pytest_matching("test_opentofu.py", "random_edits");
    }
}
