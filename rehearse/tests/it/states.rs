//! A state that earlier scripts left is laid under a run: the script finds what it would have found after them.

use std::os::unix::net::UnixListener;

use muster_core::rehearse::{Change, Entry, Scratch, State};
use muster_rehearse::{ScratchMachine, ScriptRun};

use crate::support::{Place, Privileges, begin, rights, run};

/// What a run leaves of a state.
fn after(rehearsal: &mut ScratchMachine, mut state: State, run: &ScriptRun) -> State {
    for (path, change) in &run.run.changes {
        let entry = match change {
            Change::Put(entry) => entry.clone(),
            Change::Append(more) => {
                let old = state.0.remove(path).unwrap_or_else(|| rehearsal.ground(path));
                let Entry::File { mode, owner, content, mut appended } = old else { panic!("{old:?}") };
                appended.push(*more);
                Entry::File { mode, owner, content, appended }
            }
        };
        state.0.insert(path.clone(), entry);
    }
    state
}

const CHANGE: &str = "echo new >new; echo two >>log; rm gone; rm -r dir; mv moved renamed; ln -sfn other link
chmod 640 mode; mkdir -m 750 dir; mkdir -m 1777 -p fresh; echo x >dir/new; mkfifo pipe; rm -r full; echo x >full";
const SHOW: &str = "find . -printf '%P %y %m %U:%G %l\\n' | sort; find . -type f | sort | xargs grep -H ''";

#[test]
fn a_script_over_a_state_finds_what_it_would_find_after_the_others() {
    for rights in rights() {
        let place = Place::new(rights);
        let chown = if rights == Privileges::Root { "chown 5:6 new fresh" } else { "" };
        let change = place.script(&format!("{CHANGE}\n{chown}"));
        let (show, more) =
            (place.script(SHOW), place.script("echo three >>log; rm new; rmdir fresh; echo y >dir/new"));
        let mut rehearsal = begin(
            rights,
            &[&change, &show, &format!("{change}\n{show}"), &more, &format!("{change}\n{more}\n{show}")],
        );

        let changed = run(&mut rehearsal, 0, State::default());
        let state = after(&mut rehearsal, State::default(), &changed);
        let (apart, together) =
            (run(&mut rehearsal, 1, state.clone()), run(&mut rehearsal, 2, State::default()));
        assert_eq!(together.stderr.visible(), "", "{rights:?}");
        assert_eq!(apart.stdout.visible(), together.stdout.visible(), "{rights:?}");
        assert_eq!(apart.run.changes, [].into(), "{rights:?}: to look changes nothing");

        let more = run(&mut rehearsal, 3, state.clone());
        let expected = ["dir/new: file 600 \"y\\n\"", "fresh: nothing", "log: +\"three\\n\"", "new: nothing"];
        assert_eq!(place.changes(&mut rehearsal, &more), expected, "{rights:?}");
        let state = after(&mut rehearsal, state, &more);
        let (apart, together) = (run(&mut rehearsal, 1, state), run(&mut rehearsal, 4, State::default()));
        assert_eq!(apart.stdout.visible(), together.stdout.visible(), "{rights:?}");
    }
}

#[test]
fn the_ground_is_the_machine_as_it_was() {
    for rights in rights() {
        let place = Place::new(rights);
        let _listener = UnixListener::bind(place.path().join("socket")).unwrap();
        let mut rehearsal = begin(rights, &[]);
        let mut ground = |name: &str| rehearsal.ground(&place.path().join(name));
        assert_eq!(ground("missing"), Entry::Nothing);
        assert_eq!(ground("link/below"), Entry::Nothing);
        assert!(matches!(ground("dir"), Entry::Directory { mode: 0o755, .. }));
        assert!(matches!(ground("socket"), Entry::Special { kind: 0o140_000 }));
        let (Entry::File { mode: 0o644, content, .. }, Entry::Link { target }) =
            (ground("keep"), ground("link"))
        else {
            panic!("a file and a link");
        };
        let same = ground("gone");
        assert_eq!(same, ground("mode"), "equal bytes have one number");
        assert_eq!(rehearsal.read(content).unwrap(), b"kept\n");
        assert_eq!(rehearsal.read(target).unwrap(), b"keep");
    }
}
