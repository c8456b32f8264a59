//! Other file systems of the machine are copied, too.

use muster_core::rehearse::State;
use muster_rehearse::{ScratchMachine, Setup, WorkerProgram};

use crate::support::{PROGRAM, Place, Privileges, rights, run, script};

/// The process of a rehearsal on a machine with a file system on `dir`, the file `keep` mounted on `gone`, and `full` read-only.
fn program(rights: Privileges, place: &Place) -> WorkerProgram {
    let mounts =
        "mount -t tmpfs none \"$1/dir\" && mkdir \"$1/dir/deep\" && echo inner >\"$1/dir/deep/file\" &&
mount --bind \"$1/keep\" \"$1/gone\" && mount --bind \"$1/full\" \"$1/full\" && mount -o remount,bind,ro \"$1/full\" && exec \"$0\" rehearsal";
    let mut arguments = match rights {
        Privileges::Root => Vec::new(),
        Privileges::User => vec!["--user".into(), "--map-root-user".into()],
    };
    arguments.extend(["--mount", "sh", "-c", mounts, PROGRAM].map(Into::into));
    arguments.push(place.path().into());
    WorkerProgram { path: "/usr/bin/unshare".into(), arguments }
}

#[test]
fn other_file_systems_are_copied_too() {
    for rights in rights() {
        // Who is root in a user namespace is whoever runs the tests.
        let place = Place::new(Privileges::Root);
        let before = place.listing();
        let body = "cat dir/deep/file gone; echo more >>dir/deep/file; mv dir/deep apart; echo x >dir/new; echo y >>keep; rm log; (: >full/new) 2>/dev/null || echo refused";
        let scripts = vec![script(&place.script(body))];
        let mut rehearsal =
            ScratchMachine::begin(&program(rights, &place), Setup::default(), scripts).unwrap();
        let run = run(&mut rehearsal, 0, State::default());
        assert_eq!(
            (run.stdout.visible(), run.stderr.visible()),
            ("inner\nkept\nrefused\n".to_owned(), String::new())
        );
        let expected = [
            "apart: directory 755",
            "apart/file: file 644 \"inner\\nmore\\n\"",
            "dir/deep: nothing",
            "dir/deep/file: nothing",
            "dir/new: file 600 \"x\\n\"",
            "keep: +\"y\\n\"",
            "log: nothing",
        ];
        assert_eq!(place.changes(&mut rehearsal, &run), expected, "{rights:?}");
        assert_eq!(place.listing(), before, "{rights:?}");
    }
}
