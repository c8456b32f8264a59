//! What is asked on a terminal before something is done.

use std::{io::Write, process::Stdio};

use muster_proto::v1::{InstanceInfo, NodeInfo};

use crate::{
    console::{end, open_terminal, read_to},
    gnt,
    scripted::{Master, Script},
};

#[test]
fn a_question_has_the_full_names_of_all_that_it_is_about() {
    let folder = tempfile::tempdir().unwrap();
    let script = Script {
        instances: vec![InstanceInfo { name: "web.example.org".to_owned(), ..InstanceInfo::default() }],
        nodes: vec![NodeInfo { name: "node2.example.org".to_owned(), ..NodeInfo::default() }],
        ..Script::default()
    };
    let master = Master::start(folder.path(), script);
    let (mut pty, terminal) = open_terminal();
    let mut command = gnt(master.socket(), "instance move -n node2 web");
    let side = || Stdio::from(terminal.try_clone().unwrap());
    let child = command.stdin(side()).stdout(side()).stderr(side()).spawn().unwrap();
    let asked = read_to(&mut pty, "[y/N]");
    assert!(asked.contains("moves instance web.example.org to node node2.example.org;"), "{asked}");
    pty.write_all(b"n\n").unwrap();
    assert_eq!(end(child).code(), Some(1));
    assert!(master.script().submissions.is_empty());
}

#[test]
fn a_selection_is_named_in_the_question_and_needs_a_yes() {
    let folder = tempfile::tempdir().unwrap();
    let instance = |name: &str| InstanceInfo { name: name.to_owned(), ..InstanceInfo::default() };
    let script = Script { instances: vec![instance("web2"), instance("web1")], ..Script::default() };
    let master = Master::start(folder.path(), script);
    for (answer, code, submitted) in [(b"n\n", 1, 0), (b"y\n", 0, 2)] {
        let (mut pty, terminal) = open_terminal();
        let mut command = gnt(master.socket(), "instance shutdown --all --submit");
        let side = || Stdio::from(terminal.try_clone().unwrap());
        let child = command.stdin(side()).stdout(side()).stderr(side()).spawn().unwrap();
        assert!(read_to(&mut pty, "[y/N]").contains("This shuts down 2 instances: web1, web2."));
        pty.write_all(answer).unwrap();
        assert_eq!((end(child).code(), master.script().submissions.len()), (Some(code), submitted));
    }
}
