//! How a script runs there: as hooks do (hook rules X1 to X9), on a host of the given name.

use std::fs;

use muster_core::rehearse::{Answer, State};
use muster_host::error_chain;
use muster_rehearse::{Overlay, ScratchMachine, Setup, WorkerProgram};

use crate::support::{PROGRAM, Place, SCRIPT, begin, program, rights, run, run_once, script};

#[test]
fn a_script_runs_as_hooks_do() {
    let body = "echo \"$0 $#\"; pwd; umask; hostname; env | sort | grep -v ^PWD=
read -r _ _ _ _ group session _ </proc/$$/stat; [ \"$group $session\" = \"$$ $$\" ] && echo leader
grep -E '^Sig(Blk|Ign)' /proc/$$/status; (: </dev/tty) 2>/dev/null || echo no terminal
ls /proc/$$/fd; read -r line || echo no input; echo said >&2";
    for rights in rights() {
        let run = run_once(rights, body);
        let expected = format!(
            "{SCRIPT} 0\n/\n0077\nnode1.example\nGANETI_NODE_NAME=node9\nPATH=/sbin:/bin:/usr/sbin:/usr/bin\nleader\n\
             SigBlk:\t0000000000000000\nSigIgn:\t0000000000000000\nno terminal\n0\n1\n10\n2\nno input\n"
        );
        assert_eq!(run.stdout.visible(), expected, "{rights:?} (the shell reads its script from 10)");
        assert_eq!(run.stderr.visible(), "said\n", "{rights:?}");
    }
}

#[test]
fn a_machine_that_forbids_it_is_told_what_it_lacks() {
    let forbid = "echo 0 >/proc/sys/user/max_user_namespaces && exec \"$0\" rehearsal";
    let program = WorkerProgram {
        path: "/usr/bin/unshare".into(),
        arguments: ["--user", "--map-root-user", "sh", "-c", forbid, PROGRAM].map(Into::into).to_vec(),
    };
    let error = ScratchMachine::begin(&program, Setup::default(), Vec::new()).unwrap_err();
    let text = error_chain(&error);
    let expected = "cannot rehearse scripts on this machine: could not create a user namespace, which a rehearsal needs \
                    unless root runs it (user.max_user_namespaces";
    assert!(text.starts_with(expected), "{text}");
}

#[test]
fn how_a_script_ends_comes_back() {
    for rights in rights() {
        let mut rehearsal = begin(rights, &["exit 7", "kill -9 $$", "(exit 3) | true"]);
        for (script, answer) in [(0, Answer::Exit(7)), (1, Answer::Signal(9)), (2, Answer::Exit(0))] {
            assert_eq!(run(&mut rehearsal, script, State::default()).run.answer, answer, "{rights:?}");
        }
    }
}

#[test]
fn what_can_not_be_executed_says_why() {
    for rights in rights() {
        for (bytes, mode, why) in [
            ("echo no first line", 0o755, "does not name an interpreter"),
            ("#!/no/such/program\n", 0o755, "interpreter \"/no/such/program\" not found"),
            ("#!/bin/sh\n", 0o644, "Permission denied"),
        ] {
            let mut script = script("");
            (script.files[0].bytes, script.files[0].mode) = (bytes.into(), mode);
            let mut rehearsal =
                ScratchMachine::begin(&program(rights), Setup::default(), vec![script]).unwrap();
            let run = run(&mut rehearsal, 0, State::default());
            assert_eq!(run.run.answer, Answer::NotExecuted, "{rights:?}");
            assert!(run.reason.as_ref().is_some_and(|reason| reason.contains(why)), "{:?}", run.reason);
        }
    }
}

#[test]
fn long_output_comes_back_with_both_ends() {
    for rights in rights() {
        let output =
            run_once(rights, "echo first; head -c 100000 /dev/zero | tr '\\0' x; echo; echo last").stdout;
        assert!(output.cut() && output.total_bytes == 100_012, "{} bytes", output.total_bytes);
        assert!(output.head.starts_with(b"first\nxx") && output.tail.ends_with(b"xx\nlast\n"));
    }
}

#[test]
fn files_are_laid_over_the_machine() {
    for rights in rights() {
        let (place, other) = (Place::new(rights), Place::new(rights));
        fs::write(other.path().join("dir/deep/added"), "added\n").unwrap();
        fs::write(other.path().join("keep"), "other\n").unwrap();
        let overlays = vec![Overlay { from: other.path().to_owned(), at: place.path().to_owned() }];
        let scripts = vec![script(&place.script("cat keep dir/deep/added; echo more >>keep"))];
        let mut rehearsal =
            ScratchMachine::begin(&program(rights), Setup { overlays, ..Setup::default() }, scripts).unwrap();
        let run = run(&mut rehearsal, 0, State::default());
        assert_eq!(run.stdout.visible(), "other\nadded\n", "{rights:?}");
        assert_eq!(
            place.changes(&mut rehearsal, &run),
            ["keep: +\"more\\n\""],
            "{rights:?}: it belongs to the ground"
        );
    }
}
