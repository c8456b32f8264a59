//! Finding and validating definitions, and the kernels that guests get from them.

use std::fs;

use muster_core::names::OsName;
use muster_host::error_chain;

use super::Bench;
use crate::hypervisor::Boot;

fn boot(bench: &Bench, os: &str) -> Result<Option<Boot>, String> {
    bench.oses.boot(&OsName::parse(os).unwrap(), false).map_err(|error| error_chain(&error))
}

/// Checks the kind of a definition, and a part of its problem or `valid`.
#[track_caller]
fn check(bench: &Bench, name: &str, kind: &str, expected: &str) {
    let os = bench.oses.list().unwrap().into_iter().find(|os| os.name == name).unwrap();
    let problem = os.problem.as_deref().unwrap_or("valid");
    assert!(os.kind == kind && problem.contains(expected), "{os:?}");
    assert_eq!(os.problem.is_none(), expected == "valid", "{os:?}");
}

#[test]
fn unusable_scripts_are_invalid() {
    let bench = Bench::new();
    for (file, content, expected) in [
        ("ganeti_api_version", "5", "valid"),
        ("ganeti_api_version", "3", "versions 3"),
        ("create", "#! /usr/bin/env sh\n", "valid"),
        (
            "create",
            "#!/nonexistent/sh\n",
            "create cannot be executed: interpreter \"/nonexistent/sh\" not found",
        ),
        ("create", "#!/usr/bin/env absent-python\n", "interpreter \"absent-python\": it is not installed"),
        ("create", "#!/bin/sh\r\n", "carriage return"),
        ("create", "#!/etc/passwd\n", "is not executable"),
        ("create", "echo\n", "does not name an interpreter"),
        ("export", "#!/nonexistent/sh\n", "valid"),
    ] {
        bench.scripts("os1", "");
        bench.write(&format!("os1/{file}"), content);
        check(&bench, "os1", "scripts", expected);
    }
    bench.chmod("os1/create", 0o644);
    check(&bench, "os1", "scripts", "create is not executable");
    fs::rename(bench.path("os/os1/create"), bench.path("os/os1/create_untrusted")).unwrap();
    check(&bench, "os1", "scripts", "only create_untrusted");
    bench.write("empty/README", "");
    check(&bench, "empty", "scripts", "ganeti_api_version");
    for (name, expected) in [("none", "reserved"), ("a+b", "contains a +"), ("a b", "OS name")] {
        bench.scripts(name, "");
        check(&bench, name, "scripts", expected);
    }
}

#[test]
fn unusable_images_and_kernels_are_invalid() {
    let mut bench = Bench::new();
    bench.oses.kernel_mode = 0o004;
    for (name, content) in
        [("file", &b"x"[..]), ("root", b"x"), ("empty", b""), ("cut", b"QFI\xfb\0\0\0\x03")]
    {
        bench.write(&format!("os1/{name}"), content);
    }
    bench.chmod("os1/root", 0o600);
    for (toml, expected) in [
        ("image = 'root'", "valid"),
        ("kernel = 'file'\ninitrd = 'file'", "valid"),
        ("imgae = 'file'", "imgae"),
        ("append = 'quiet'", "neither an image nor a kernel"),
        ("image = 'file'\nappend = 'quiet'", "but no kernel"),
        ("image = 'cut'", "cannot use image"),
        ("image = '.'", "not a regular file"),
        ("kernel = '/nonexistent/vmlinuz'", "kernel /nonexistent/vmlinuz"),
        ("kernel = 'empty'", "it is empty"),
        ("kernel = 'root'", "chmod o+r"),
        ("kernel = 'file'\ninitrd = 'root'", "chmod o+r"),
    ] {
        bench.write("os1/os.toml", toml);
        check(&bench, "os1", "image", expected);
    }
    bench.oses.kernel_mode = 0;
    check(&bench, "os1", "image", "valid");
    bench.scripts("os1", "");
    check(&bench, "os1", "scripts", "valid");
}

#[test]
fn unusable_optional_parts_are_left_out_with_a_warning() {
    let bench = Bench::new();
    bench.scripts("os1", "printf %s \"$OS_VARIANT\" 1<>$DISK_0_PATH");
    bench.write("os1/variants.list", "a/b\nstable\nc+d\n");
    bench.write("os1/parameters.list", "a.b Dotted\nfs File system\n");
    bench.write("os1/rename", "#!/nonexistent/sh\n");
    bench.write("os1/verify", "#!/bin/sh\nexit 1\n");
    bench.chmod("os1/verify", 0o644);
    let declared = bench.oses.list().unwrap().remove(0).declared;
    assert_eq!(declared.variants, ["stable"]);
    assert_eq!(Vec::from_iter(declared.parameters.keys()), ["fs"]);
    let warnings = bench.create().unwrap();
    let expected = [
        "OS definition os1: its instances cannot be renamed: script rename cannot be executed",
        "OS definition os1: its parameters are not verified: script verify is not executable",
        "OS definition os1: -o cannot express the name of its variant `a/b` and 1 more",
        "OS definition os1: -O cannot express the name of its parameter `a.b`",
    ];
    assert_eq!(warnings.len(), expected.len(), "{warnings:?}");
    assert!(warnings.iter().zip(expected).all(|(found, start)| found.starts_with(start)), "{warnings:?}");
    assert_eq!(bench.disk(), "a/b", "the first variant remains the default");
    bench.write("os1/variants.list", vec![b'x'; 70_000]);
    assert!(bench.create().unwrap()[2].contains("variants.list is larger than the limit"));
}

#[test]
fn the_first_directory_with_a_name_wins() {
    let bench = Bench::new();
    assert_eq!(bench.oses.list().unwrap(), []);
    for os in ["../second/a", "../second/b", "../third/b", "../third/c", ".hidden"] {
        bench.scripts(os, "");
    }
    bench.write("a/os.toml", "broken");
    bench.write("c", "a file");
    let paths = || Vec::from_iter(bench.oses.list().unwrap().into_iter().map(|os| os.path));
    assert_eq!(paths(), ["os/a", "second/b", "third/c"].map(|name| bench.path(name)));
    assert!(boot(&bench, "a").unwrap_err().contains("os/a/os.toml"));
    assert_eq!(boot(&bench, "c"), Ok(None));
    fs::remove_dir_all(bench.path("second")).unwrap();
    fs::write(bench.path("second"), "no directory").unwrap();
    assert_eq!(paths(), ["os/a", "third/b", "third/c"].map(|name| bench.path(name)));
}

#[test]
fn an_unknown_name_gets_a_suggestion() {
    let bench = Bench::new();
    assert!(boot(&bench, "debian").unwrap_err().contains("there are none in"));
    bench.scripts("debian-12", "");
    bench.scripts("../third/alpine", "");
    assert!(boot(&bench, "debian-13").unwrap_err().ends_with("did you mean debian-12?"));
    assert!(boot(&bench, "windows").unwrap_err().ends_with("available: alpine, debian-12"));
    assert_eq!(bench.oses.boot(&OsName::parse("windows").unwrap(), true).unwrap(), None);
    for os in ["none", "alpine", "alpine+edge"] {
        assert_eq!(boot(&bench, os), Ok(None));
    }
}

#[test]
fn a_start_needs_only_the_kernel() {
    let bench = Bench::new();
    bench.write("tiny/os.toml", "image = 'gone'\nkernel = 'vmlinuz'\ninitrd = 'i.gz'\nappend = 'quiet'\n");
    bench.write("tiny/vmlinuz", "x");
    assert!(boot(&bench, "tiny").unwrap_err().contains("could not read initrd"));
    bench.write("tiny/i.gz", "");
    let (kernel, initrd) = (bench.path("os/tiny/vmlinuz"), Some(bench.path("os/tiny/i.gz")));
    assert_eq!(boot(&bench, "tiny"), Ok(Some(Boot { kernel, initrd, append: "quiet".to_owned() })));
    bench.write("lame/ganeti_api_version", "3");
    assert_eq!(boot(&bench, "lame"), Ok(None));
}
