//! The findings of a rehearsal for small sets of programs on files.

#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "all of this file is test code, helpers outside of test functions too"
)]

mod programs;
mod random;

use std::collections::BTreeMap;

use muster_core::rehearse::{Answer, Finding, Grade, IgnoreReason, Problem, Rehearsal, ScriptId, Subject};
use programs::{Files, Machine, Name, Node, Op, Test};

const A: ScriptId = ScriptId(0);
const B: ScriptId = ScriptId(1);
const C: ScriptId = ScriptId(2);

fn files(names: &[(Name, Option<Name>)]) -> Files {
    let node = |line: &Option<Name>| match line {
        Some(line) => Node::File(vec![(*line).to_owned()]),
        None => Node::Dir,
    };
    names.iter().map(|(path, line)| (path.into(), node(line))).collect()
}

fn rehearsal(ground: &[(Name, Option<Name>)], programs: &[&[Op]]) -> Rehearsal<Machine> {
    Rehearsal::new(Machine::new(files(ground), programs.iter().map(|it| it.to_vec()).collect()))
}

/// The scripts as jobs of their own that may run at the same time.
fn at_once(rehearsal: &mut Rehearsal<Machine>) -> Vec<Finding> {
    let count = rehearsal.scratch().programs.len();
    let jobs: Vec<_> = (0..count).map(|index| vec![ScriptId(index)]).collect();
    rehearsal.jobs(&jobs).unwrap()
}

/// The scripts as one directory, with these names.
fn directory(rehearsal: &mut Rehearsal<Machine>, names: &[&str]) -> Vec<Finding> {
    let scripts: Vec<_> = names.iter().enumerate().map(|(index, name)| (ScriptId(index), *name)).collect();
    rehearsal.directory(&scripts).unwrap()
}

fn order(before: &[ScriptId], scripts: [ScriptId; 2]) -> Problem {
    Problem::Order { before: before.to_vec(), scripts }
}

/// Grades, problems and paths of the findings, without the words around.
fn brief(findings: &[Finding]) -> Vec<(Grade, Problem, Vec<String>)> {
    let subject = |subject: &Subject| match subject {
        Subject::Answer { one, other } => format!("{one:?} {other:?}"),
        Subject::Path { path, .. } => path.display().to_string(),
    };
    let differences =
        |it: &Finding| it.differences.iter().map(|it| subject(&it.subject)).collect::<Vec<String>>();
    findings.iter().map(|it| (it.grade, it.problem.clone(), differences(it))).collect()
}

#[track_caller]
fn check(findings: &[Finding], expected: &[(Grade, Problem, &[&str])]) {
    let owned = |texts: &[&str]| texts.iter().map(|it| (*it).to_owned()).collect::<Vec<String>>();
    let expected: Vec<_> = expected.iter().map(|it| (it.0, it.1.clone(), owned(it.2))).collect();
    assert_eq!(brief(findings), expected, "{findings:#?}");
}

/// Writes a file unless it is there.
fn install(path: Name) -> Op {
    Op::If(Test::Exists(path), vec![], vec![Op::Write(path, "program")])
}

const BIN: &[(Name, Option<Name>)] = &[("/bin", None)];

#[test]
fn a_configuration_file_before_its_package() {
    let package = [Op::If(
        Test::IsDir("/apache"),
        vec![],
        vec![Op::MakeDir("/apache"), Op::Write("/apache/site", "default")],
    )];
    let site: &[Op] = &[Op::Write("/apache/site", "ours")];
    let mut both = rehearsal(&[], &[&package, site]);
    let differences: &[&str] = &["Exit(0) Exit(1)", "/apache/site"];
    check(&at_once(&mut both), &[(Grade::Fault, order(&[], [A, B]), differences)]);
    let same_number = directory(&mut both, &["10-package", "10-site"]);
    check(&same_number, &[(Grade::Advice, order(&[], [A, B]), differences)]);
    check(&directory(&mut both, &["10-package", "20-site"]), &[]);
}

#[test]
fn two_modules_that_both_want_make_and_m4_need_no_order() {
    let one = [install("/bin/make"), install("/bin/m4"), install("/bin/g++")];
    let other = [install("/bin/m4"), install("/bin/make"), install("/bin/ocaml")];
    let mut both = rehearsal(BIN, &[&one, &other]);
    check(&at_once(&mut both), &[]);
    check(&directory(&mut both, &["10-c", "10-ocaml"]), &[]);
}

#[test]
fn perl_is_removed_and_go_needs_it() {
    let without_perl = [Op::RemoveAll("/bin/perl"), Op::RemoveAll("/bin/go")];
    let go = [install("/bin/perl"), install("/bin/go")];
    let mut both = rehearsal(BIN, &[&without_perl, &go]);
    let paths: &[&str] = &["/bin/go", "/bin/perl"];
    check(&at_once(&mut both), &[(Grade::Fault, order(&[], [A, B]), paths)]);
    let undone = Problem::Undone { script: A, by: B };
    check(&directory(&mut both, &["10-without-perl", "20-go"]), &[(Grade::Advice, undone, paths)]);
    let mut both = rehearsal(BIN, &[&go, &without_perl]);
    let undone = Problem::Undone { script: A, by: B };
    check(&directory(&mut both, &["10-go", "20-without-perl"]), &[(Grade::Advice, undone, paths)]);
}

#[test]
fn a_copy_whose_source_is_deleted_later_fails_the_second_time() {
    let ground = [("/src", Some("text"))];
    let mut both = rehearsal(&ground, &[&[Op::Copy("/src", "/dst")], &[Op::RemoveAll("/src")]]);
    let findings = directory(&mut both, &["10-copy", "20-delete"]);
    check(&findings, &[(Grade::Fault, Problem::SecondRun, &["Exit(0) Exit(1)"])]);
    assert_eq!(findings[0].differences[0].script, A);
}

#[test]
fn a_key_file_that_one_edits_and_another_overwrites() {
    let add_key = [Op::If(Test::HasLine("/keys", "alice"), vec![], vec![Op::Edit("/keys", "alice")])];
    let mut both = rehearsal(&[("/keys", Some("bob"))], &[&add_key, &[Op::Write("/keys", "carol")]]);
    check(&at_once(&mut both), &[(Grade::Fault, order(&[], [A, B]), &["/keys"])]);
}

#[test]
fn a_directory_that_is_removed_while_another_puts_a_file_in_it() {
    for remove in [Op::Remove("/run"), Op::RemoveAll("/run")] {
        let mut both = rehearsal(&[("/run", None)], &[&[remove], &[Op::Write("/run/state", "on")]]);
        let findings = at_once(&mut both);
        assert_eq!(findings.len(), 1, "{findings:#?}");
        assert_eq!((findings[0].grade, &findings[0].problem), (Grade::Fault, &order(&[], [A, B])));
    }
}

#[test]
fn a_difference_that_needs_a_third_script_names_it() {
    let guarded = |line| [Op::If(Test::Exists("/on"), vec![Op::Write("/file", line)], vec![])];
    let mut three = rehearsal(&[], &[&guarded("one"), &guarded("two"), &[Op::Write("/on", "")]]);
    let findings = at_once(&mut three);
    let clash = findings.iter().find(|it| it.problem == order(&[C], [A, B]));
    assert_eq!(clash.map(|it| it.grade), Some(Grade::Fault), "{findings:#?}");
}

#[test]
fn rules_added_by_two_jobs_at_once_can_get_lost() {
    let ground = [("/rules", Some("first")), ("/lock", Some(""))];
    let race = Problem::Race { scripts: [A, B] };
    let mut both = rehearsal(&ground, &[&[Op::Edit("/rules", "one")], &[Op::Edit("/rules", "two")]]);
    let findings = at_once(&mut both);
    check(&findings, &[(Grade::Note, order(&[], [A, B]), &["/rules"]), (Grade::Fault, race, &["/rules"])]);
    assert_eq!(findings[0].differences[0].excuse, Some(IgnoreReason::LineOrder));

    let locked = |line| [Op::Lock("/lock"), Op::Edit("/rules", line)];
    let mut both = rehearsal(&ground, &[&locked("one"), &locked("two")]);
    check(&at_once(&mut both), &[(Grade::Note, order(&[], [A, B]), &["/rules"])]);
}

#[test]
fn only_the_order_within_a_job_is_kept() {
    let make: &[Op] = &[Op::MakeDir("/new")];
    let fill: &[Op] = &[Op::Write("/new/file", "text")];
    let look: &[Op] = &[Op::If(Test::Exists("/new/file"), vec![Op::Write("/seen", "")], vec![])];
    let mut three = rehearsal(&[], &[make, fill, look]);
    let findings = three.jobs(&[vec![A, B], vec![C]]).unwrap();
    check(&findings, &[(Grade::Fault, order(&[A], [B, C]), &["/seen"])]);

    let only_looks: &[Op] = &[Op::If(Test::Exists("/x"), vec![], vec![])];
    let both: &[Op] = &[Op::Write("/x", ""), Op::Write("/y", "two")];
    let mut three = rehearsal(&[], &[only_looks, &[Op::Write("/y", "one")], both]);
    let findings = three.jobs(&[vec![A, B], vec![C]]).unwrap();
    check(&findings, &[(Grade::Fault, order(&[A], [B, C]), &["/y"])]);
}

#[test]
fn log_lines_are_only_noted() {
    let log = |line| [Op::Append("/log", line)];
    let mut both = rehearsal(&[("/log", Some("begin"))], &[&log("one"), &log("two")]);
    check(&at_once(&mut both), &[]);
    let findings = directory(&mut both, &["10-one", "10-two"]);
    check(&findings, &[(Grade::Note, Problem::SecondRun, &["/log"])]);
    assert_eq!(findings[0].differences[0].excuse, Some(IgnoreReason::LinesAgain));
}

#[test]
fn chance_is_nobodys_fault_but_what_it_leaves_behind_is() {
    let random: &[Op] = &[Op::WriteRandom("/seed"), Op::Copy("/seed", "/seed.old")];
    let mut both = rehearsal(&[], &[random, random]);
    let findings = at_once(&mut both);
    let is_chance =
        |it: &Finding| it.differences.iter().all(|it| it.excuse == Some(IgnoreReason::OtherEachRun));
    check(&findings, &[(Grade::Note, order(&[], [A, B]), &["/seed", "/seed.old"])]);
    assert!(findings.iter().all(is_chance), "{findings:#?}");
    let findings = directory(&mut both, &["10-one", "20-two"]);
    check(&findings, &[(Grade::Note, Problem::SecondRun, &["/seed", "/seed.old"])]);
    assert!(findings.iter().all(is_chance), "{findings:#?}");

    let mut one = rehearsal(&[("/tmp", None)], &[&[Op::MakeRandom("/tmp")]]);
    let findings = directory(&mut one, &["10-untidy"]);
    assert_eq!(findings.len(), 1, "{findings:#?}");
    assert_eq!((findings[0].grade, &findings[0].problem), (Grade::Fault, &Problem::SecondRun));
}

#[test]
fn a_lock_directory_denies_for_ever_after_a_kill() {
    let work = [Op::MakeDir("/lock"), Op::Write("/file", "text"), Op::Remove("/lock")];
    let mut one = rehearsal(&[], &[&work]);
    check(&directory(&mut one, &["10-work"]), &[]);
    let killed = Problem::Killed { script: A, write: 2 };
    let differences: &[&str] = &["Exit(0) Exit(1)", "/file", "/lock"];
    check(&one.killed(&[A]).unwrap(), &[(Grade::Fault, killed, differences)]);

    let careful = [install("/new"), Op::Copy("/new", "/file"), Op::RemoveAll("/new")];
    check(&rehearsal(&[], &[&careful]).killed(&[A]).unwrap(), &[]);
}

#[test]
fn a_post_script_that_needs_what_a_pre_script_makes() {
    let pre: &[Op] = &[Op::Write("/saved", "state")];
    let post: &[Op] = &[Op::If(Test::Exists("/saved"), vec![], vec![Op::Fail(4)])];
    let mut three = rehearsal(&[], &[pre, post, &[Op::Write("/done", "")]]);
    let findings = three.post_without_pre(&[A], &[B, C]).unwrap();
    let needs = Problem::NeedsPre { post: B, made: vec![(A, "/saved".into())] };
    check(&findings, &[(Grade::Fault, needs, &["Exit(0) Exit(4)"])]);
}

#[test]
fn a_script_by_itself_answers() {
    let mut both = rehearsal(&[], &[&[Op::Fail(7)], &[]]);
    let answers: Vec<Answer> = both.alone(&[A, B]).unwrap().iter().map(|run| run.answer).collect();
    assert_eq!(answers, [Answer::Exit(7), Answer::Exit(0)]);
}

/// Twenty paths of their own.
const OWN: [Name; 20] = [
    "/d/a", "/d/b", "/d/c", "/d/d", "/d/e", "/d/f", "/d/g", "/d/h", "/d/i", "/d/j", "/d/k", "/d/l", "/d/m",
    "/d/n", "/d/o", "/d/p", "/d/q", "/d/r", "/d/s", "/d/t",
];

/// Asks for everything about twenty scripts: their order, and a second run.
fn twenty(ground: &[(Name, Option<Name>)], programs: Vec<Vec<Op>>) -> (Vec<Finding>, Machine) {
    let names: Vec<String> = (10..30).map(|number| format!("{number}-script")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut rehearsal = Rehearsal::new(Machine::new(files(ground), programs));
    let mut findings = at_once(&mut rehearsal);
    findings.extend(directory(&mut rehearsal, &names));
    let machine = std::mem::take(rehearsal.scratch());
    println!("{} runs in {} batches", machine.runs_total(), machine.batches);
    (findings, machine)
}

#[test]
fn twenty_scripts_need_few_runs() {
    let write = |path| vec![Op::Write(path, "text")];
    let (findings, machine) = twenty(&[("/d", None)], OWN.map(write).to_vec());
    check(&findings, &[]);
    assert!(machine.runs.values().all(|runs| *runs <= 2), "{:?}", machine.runs);

    let mut programs = OWN.map(write).to_vec();
    programs[13] = vec![Op::Write("/d/c", "other")];
    let (findings, machine) = twenty(&[("/d", None)], programs);
    let clash = [ScriptId(2), ScriptId(13)];
    assert!(brief(&findings).contains(&(Grade::Fault, order(&[], clash), vec!["/d/c".to_owned()])));
    assert!(machine.runs_total() <= 50, "{}", machine.runs_total());

    let share = |path| {
        let make = Op::If(Test::IsDir("/d"), vec![], vec![Op::MakeDir("/d")]);
        vec![make, Op::Write(path, "text"), Op::Append("/log", "done")]
    };
    let (findings, machine) = twenty(&[("/log", Some(""))], OWN.map(share).to_vec());
    assert!(findings.iter().all(|it| it.grade == Grade::Note), "{findings:#?}");
    let most: BTreeMap<_, _> = machine.runs.iter().filter(|(_, runs)| **runs > 3).collect();
    assert!(most.is_empty(), "{most:?}");
}

mod long {
    use super::*;

    #[test]
    fn scripts_that_all_get_in_each_others_way_are_given_up_in_time() {
        let programs = OWN.iter().take(6).map(|line| vec![Op::Edit("/file", line)]).collect();
        let mut all = Rehearsal::new(Machine::new(files(&[("/file", Some(""))]), programs));
        let findings = at_once(&mut all);
        assert!(findings.iter().any(|it| matches!(it.problem, Problem::NotAllTried { .. })), "{findings:#?}");
        println!("{} runs in {} batches", all.scratch().runs_total(), all.scratch().batches);
    }
}
