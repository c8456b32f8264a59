//! Tests of the call journal on real files.

use super::*;
use crate::call_store::FileStore;

struct Node {
    dir: tempfile::TempDir,
}

impl Node {
    fn new() -> Self {
        Node { dir: tempfile::tempdir().unwrap() }
    }

    /// The journal as a daemon finds it that starts now, whatever happened to the one before.
    fn open(&self) -> Journal<FileStore> {
        Journal::open(FileStore::open(self.dir.path()).unwrap()).unwrap()
    }

    fn edit(&self, change: impl Fn(&str) -> String) {
        let path = self.dir.path().join("journal");
        std::fs::write(&path, change(&std::fs::read_to_string(&path).unwrap())).unwrap();
    }

    fn files(&self) -> Vec<String> {
        let entries = std::fs::read_dir(self.dir.path()).unwrap();
        let mut names: Vec<_> = entries.map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }
}

fn id(text: &str) -> CallId {
    CallId::parse(text).unwrap()
}

fn call(text: &str, content: &str) -> Call {
    let digest = RequestDigest::of(content.as_bytes());
    Call { id: id(text), digest, job: 17, output_dir: None, on_lost: OnLost::Tell }
}

#[test]
fn a_repeat_gets_the_first_answer_also_after_a_restart() {
    let node = Node::new();
    let call = call("17/pre/1", "x");
    let mut journal = node.open();
    assert_eq!(journal.begin(&call, 1).unwrap(), BeginOutcome::New);
    assert_eq!(journal.begin(&call, 2).unwrap(), BeginOutcome::Repeated(CallState::Begun));
    journal.answer(&call.id, "\"first\"", 3).unwrap();
    let answered = BeginOutcome::Repeated(CallState::Answered("\"first\"".to_owned()));
    assert_eq!(journal.begin(&call, 4).unwrap(), answered);
    assert_eq!(node.open().begin(&call, 5).unwrap(), answered);
    assert!(matches!(journal.answer(&call.id, "second", 6), Err(JournalError::NotBegun { .. })));
}

#[test]
fn the_same_id_with_other_content_is_refused_in_every_state() {
    let node = Node::new();
    let mut journal = node.open();
    let refused = |journal: &mut Journal<FileStore>| {
        let refusal = journal.begin(&call("17/pre/1", "y"), 9);
        assert!(matches!(refusal, Err(JournalError::OtherContent { .. })), "{refusal:?}");
    };
    journal.begin(&call("17/pre/1", "x"), 1).unwrap();
    refused(&mut journal);
    refused(&mut node.open());
    journal.answer(&id("17/pre/1"), "1", 2).unwrap();
    refused(&mut journal);
    refused(&mut node.open());
}

#[test]
fn a_begun_call_is_lost_after_a_restart_and_only_told_so() {
    let node = Node::new();
    let call = Call { output_dir: Some("/out/17.pre.1".into()), ..call("17/pre/1", "x") };
    node.open().begin(&call, 1).unwrap();
    let mut journal = node.open();
    let lost = LostCall { id: call.id.clone(), output_dir: call.output_dir.clone(), job: Some(17) };
    assert_eq!(journal.lost(), [lost]);
    assert_eq!(journal.begin(&call, 2).unwrap(), BeginOutcome::Repeated(CallState::Lost));
    assert_eq!(journal.ask(&call.id, 2).unwrap(), CallState::Lost);
    assert!(matches!(journal.answer(&call.id, "1", 3), Err(JournalError::NotBegun { .. })));
}

#[test]
fn a_lost_call_whose_work_goes_on_is_begun_again_and_answered() {
    let node = Node::new();
    let call = call("17/pre/1", "x");
    node.open().begin(&call, 1).unwrap();
    let mut journal = node.open();
    assert!(journal.resume(&call.id));
    assert!(!journal.resume(&call.id), "it is not lost any more");
    assert_eq!(journal.begin(&call, 2).unwrap(), BeginOutcome::Repeated(CallState::Begun));
    assert_eq!(journal.lost(), []);
    journal.answer(&call.id, "1", 3).unwrap();
    assert_eq!(
        node.open().begin(&call, 4).unwrap(),
        BeginOutcome::Repeated(CallState::Answered("1".to_owned()))
    );
    assert!(!node.open().resume(&call.id));
}

#[test]
fn a_lost_call_that_may_come_twice_is_done_again() {
    let node = Node::new();
    let call = Call { on_lost: OnLost::Repeat, ..call("17/3/1", "x") };
    node.open().begin(&call, 1).unwrap();
    let mut journal = node.open();
    assert_eq!(journal.begin(&call, 2).unwrap(), BeginOutcome::New);
    journal.answer(&call.id, "1", 3).unwrap();
    assert_eq!(journal.begin(&call, 4).unwrap(), BeginOutcome::Repeated(CallState::Answered("1".to_owned())));
}

#[test]
fn an_id_said_to_be_unknown_never_starts() {
    let node = Node::new();
    let call = call("17/pre/1", "x");
    let mut journal = node.open();
    assert_eq!(journal.ask(&call.id, 1).unwrap(), CallState::Withdrawn);
    assert_eq!(journal.begin(&call, 2).unwrap(), BeginOutcome::Repeated(CallState::Withdrawn));
    assert_eq!(node.open().begin(&call, 3).unwrap(), BeginOutcome::Repeated(CallState::Withdrawn));
}

/// A repeated request executes a lost call again, so withdrawal must cover lost calls as well as unknown
/// ones.
#[test]
fn a_lost_call_that_is_withdrawn_is_not_done_again() {
    let node = Node::new();
    let lost = Call { on_lost: OnLost::Repeat, ..call("17/0/1", "x") };
    let answered = call("17/1/1", "x");
    let mut journal = node.open();
    journal.begin(&lost, 1).unwrap();
    journal.begin(&answered, 1).unwrap();
    journal.answer(&answered.id, "1", 1).unwrap();
    assert_eq!(journal.withdraw(&lost.id, 2).unwrap(), CallState::Begun, "it goes on");
    let mut journal = node.open();
    assert_eq!(journal.withdraw(&lost.id, 3).unwrap(), CallState::Withdrawn);
    assert_eq!(journal.withdraw(&answered.id, 3).unwrap(), CallState::Answered("1".to_owned()));
    assert_eq!(journal.withdraw(&id("17/2/1"), 3).unwrap(), CallState::Withdrawn);
    for mut journal in [journal, node.open()] {
        assert_eq!(journal.begin(&lost, 4).unwrap(), BeginOutcome::Repeated(CallState::Withdrawn));
    }
}

#[test]
fn a_damaged_record_counts_as_lost() {
    let call = call("17/pre/1", "x");
    let is_lost = |node: &Node| {
        assert_eq!(node.open().begin(&call, 2).unwrap(), BeginOutcome::Repeated(CallState::Lost));
        assert!(!node.open().resume(&call.id));
        assert_eq!(node.open().lost()[0].job, None);
    };
    for damage in ["", "{", "{\"version\":1}", "null"] {
        let node = Node::new();
        std::fs::write(node.dir.path().join("17.pre.1.call"), damage).unwrap();
        is_lost(&node);
    }
    let node = Node::new();
    node.open().begin(&call, 1).unwrap();
    node.edit(|text| text.replace("\"at_ms\":1", "\"at_ms\":2"));
    is_lost(&node);
}

#[test]
fn an_answer_that_is_cut_off_or_damaged_is_none_and_later_calls_are_kept() {
    // The disk was full, or the power failed.
    let damages: [fn(&str) -> String; 3] = [
        |text| text.replace("whole\"\n", "wh"),
        |text| text.replace("whole", "w\0\0le"),
        |text| text.replace("answer", "\n"),
    ];
    for damage in damages {
        let node = Node::new();
        let mut journal = node.open();
        journal.begin(&call("17/pre/1", "x"), 1).unwrap();
        journal.answer(&id("17/pre/1"), "\"whole\"", 1).unwrap();
        node.edit(damage);
        let mut journal = node.open();
        journal.begin(&call("18/pre/1", "x"), 1).unwrap();
        journal.answer(&id("18/pre/1"), "1", 1).unwrap();
        let state = |text| node.open().find(&id(text), None).unwrap().unwrap();
        assert_eq!(
            [state("17/pre/1"), state("18/pre/1")],
            [CallState::Lost, CallState::Answered("1".to_owned())]
        );
    }
}

#[test]
fn the_file_is_compacted_and_keeps_its_live_calls() {
    let node = Node::new();
    let mut journal = node.open();
    let answer = "a".repeat(100_000);
    journal.begin(&call("0/pre/1", "x"), 0).unwrap();
    for job in 1..=100 {
        let call = call(&format!("{job}/pre/1"), "x");
        journal.begin(&call, job).unwrap();
        journal.answer(&call.id, &answer, job).unwrap();
        journal.prune(ENDED_AGE_MS_MAX + job).unwrap();
    }
    assert!(node.dir.path().join("journal").metadata().unwrap().len() < 2 << 20);
    assert_eq!(node.files(), ["journal"]);
    for journal in [journal, node.open()] {
        assert_eq!(journal.entries.keys().map(CallId::as_str).collect::<Vec<_>>(), ["0/pre/1", "100/pre/1"]);
        assert_eq!(journal.find(&id("100/pre/1"), None).unwrap(), Some(CallState::Answered(answer.clone())));
    }
}

#[test]
fn calls_of_release_8560023_keep_their_state_and_answer() {
    let node = Node::new();
    let digest = serde_json::to_string(&RequestDigest::of(b"x")).unwrap();
    for (job, is_withdrawn, answer) in [(1, false, "\"first\"\n"), (2, false, "\"half"), (3, true, "")] {
        let fields = format!(
            r#""at_ms":1,"job":{job},"digest":{digest},"output_dir":null,"is_withdrawn":{is_withdrawn}"#
        );
        let text = format!("{{\"version\":1,{fields}}}\n{answer}");
        std::fs::write(node.dir.path().join(format!("{job}.pre.1.call")), text).unwrap();
    }
    has_the_old_calls(&node);
}

/// A journal as release 0.4.0 writes it, with an answered call and a lost one. Both have the digest of `x`.
const JOURNAL_OF_0_4_0: &str = r#"{"version":1}
ea59b862 record 1/1/1 {"version":1,"at_ms":1,"job":1,"digest":"2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881","output_dir":null,"is_withdrawn":false}
3fa57208 answer 1/1/1 "first"
af43da2d record 2/1/1 {"version":1,"at_ms":1,"job":2,"digest":"2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881","output_dir":null,"is_withdrawn":false}
"#;

#[test]
fn a_repeat_is_recognised_after_the_digest_has_changed_its_version() {
    let node = Node::new();
    std::fs::write(node.dir.path().join("journal"), JOURNAL_OF_0_4_0).unwrap();
    let repeat = |text, content: &[u8]| Call {
        digest: RequestDigest::versioned(2, content),
        on_lost: OnLost::Repeat,
        ..call(text, "")
    };
    let is_refused = |outcome| matches!(outcome, Err(JournalError::OtherContent { .. }));
    let mut journal = node.open();
    assert!(is_refused(journal.begin(&call("1/1/1", "y"), 2)), "digests of one version are compared");

    let answered = BeginOutcome::Repeated(CallState::Answered(r#""first""#.to_owned()));
    assert_eq!(journal.begin(&repeat("1/1/1", b"y"), 2).unwrap(), answered);
    assert_eq!(journal.begin(&repeat("2/1/1", b"y"), 2).unwrap(), BeginOutcome::New);
    assert!(is_refused(node.open().begin(&repeat("2/1/1", b"z"), 3)), "the repeat has stored its digest");
}

#[test]
fn old_calls_are_forgotten_and_begun_ones_never() {
    let node = Node::new();
    let mut journal = node.open();
    journal.begin(&call("1/pre/1", "x"), 0).unwrap();
    journal.answer(&id("1/pre/1"), "1", 0).unwrap();
    journal.begin(&call("2/pre/1", "x"), 0).unwrap();
    journal.ask(&id("3/pre/1"), 0).unwrap();
    journal.begin(&call("4/pre/1", "x"), 0).unwrap();
    journal.answer(&id("4/pre/1"), "1", 1).unwrap();
    journal.prune(ENDED_AGE_MS_MAX + 1).unwrap();
    assert_eq!(node.open().entries.keys().map(CallId::as_str).collect::<Vec<_>>(), ["2/pre/1", "4/pre/1"]);
}

#[test]
fn clearing_forgets_all_but_what_runs() {
    let node = Node::new();
    let mut journal = node.open();
    journal.begin(&call("1/pre/1", "x"), 0).unwrap();
    journal.answer(&id("1/pre/1"), "1", 0).unwrap();
    journal.begin(&call("2/pre/1", "x"), 0).unwrap();
    journal.clear().unwrap();
    assert_eq!(journal.begin(&call("1/pre/1", "other"), 1).unwrap(), BeginOutcome::New);
    assert_eq!(journal.begin(&call("2/pre/1", "x"), 1).unwrap(), BeginOutcome::Repeated(CallState::Begun));
}

#[test]
fn a_record_of_a_newer_release_is_refused_and_kept() {
    let node = Node::new();
    for (name, what) in [("17.pre.1.call", "the record of call 17/pre/1"), ("journal", "journal")] {
        let path = node.dir.path().join(name);
        std::fs::write(&path, "{\"version\":2,\"state\":\"begun\"}\nmore").unwrap();
        let error = FileStore::open(node.dir.path()).unwrap_err().to_string();
        assert!(error.contains(&format!("{what} has format version 2, ")), "{error}");
        assert!(std::fs::read_to_string(path).unwrap().ends_with("more"));
    }
}

#[test]
fn calls_of_release_5759b74_keep_their_state_and_answer() {
    let node = Node::new();
    let digest = serde_json::to_string(&RequestDigest::of(b"x")).unwrap();
    let write = |name: &str, text: &str| std::fs::write(node.dir.path().join(name), text).unwrap();
    for (job, state) in [(1, r#"{"answered":{"bytes":7}}"#), (2, r#""begun""#), (3, r#""withdrawn""#)] {
        let fields = format!(r#""at_ms":1,"job":{job},"digest":{digest},"output_dir":null,"state":{state}"#);
        write(&format!("{job}.pre.1.call"), &format!(r#"{{"version":1,{fields}}}"#));
    }
    write("1.pre.1.answer", r#""first""#);
    write("2.pre.1.process", "{}");
    has_the_old_calls(&node);
}

fn has_the_old_calls(node: &Node) {
    for _ in 0..2 {
        let journal = node.open();
        let state = |text| journal.find(&id(text), Some(&RequestDigest::of(b"x"))).unwrap().unwrap();
        assert_eq!(state("1/pre/1"), CallState::Answered(r#""first""#.to_owned()));
        assert_eq!([state("2/pre/1"), state("3/pre/1")], [CallState::Lost, CallState::Withdrawn]);
        assert_eq!(journal.lost()[0].job, Some(2), "it is not taken for damaged");
        assert_eq!(node.files(), ["journal"]);
    }
}
