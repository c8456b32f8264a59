//! Random programs: what a rehearsal says about their order, against all orders tried one by one.

use std::collections::BTreeMap;

use muster_core::rehearse::{Answer, Grade, Problem, Rehearsal, ScriptId};

use super::programs::{Files, Machine, Name, Node, Op, Process, Test};

const SEEDS: u64 = 3_000;
const DIRS: [Name; 2] = ["/d", "/e"];
const PATHS: [Name; 6] = ["/d", "/e", "/d/f", "/d/g", "/e/f", "/log"];
const LINES: [Name; 2] = ["one", "two"];

/// A small generator (splitmix64).
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^= mixed >> 31;
        usize::try_from(mixed % u64::try_from(bound).unwrap()).unwrap()
    }

    fn one_of(&mut self, names: &[Name]) -> Name {
        names[self.below(names.len())]
    }

    fn program(&mut self, depth: usize) -> Vec<Op> {
        (0..=self.below(3)).map(|_| self.op(depth)).collect()
    }

    fn op(&mut self, depth: usize) -> Op {
        match self.below(if depth == 0 { 8 } else { 13 }) {
            0 => Op::MakeDir(self.one_of(&DIRS)),
            1 | 2 => Op::Write(self.one_of(&PATHS), self.one_of(&LINES)),
            3 => Op::Append(self.one_of(&PATHS), self.one_of(&LINES)),
            4 => Op::Edit(self.one_of(&PATHS), self.one_of(&LINES)),
            5 => Op::Copy(self.one_of(&PATHS), self.one_of(&PATHS)),
            6 => Op::Remove(self.one_of(&PATHS)),
            7 => Op::RemoveAll(self.one_of(&PATHS)),
            8 => Op::Fail(3),
            _ => Op::If(self.test(), self.program(depth - 1), self.program(depth - 1)),
        }
    }

    fn test(&mut self) -> Test {
        match self.below(3) {
            0 => Test::Exists(self.one_of(&PATHS)),
            1 => Test::IsDir(self.one_of(&DIRS)),
            _ => Test::HasLine(self.one_of(&PATHS), self.one_of(&LINES)),
        }
    }

    fn ground(&mut self) -> Files {
        let mut files = Files::new();
        for path in PATHS {
            let parent = files.keys().any(|it| path.starts_with(&format!("{}/", it.display())));
            let is_free = path.matches('/').count() == 1 || parent;
            if is_free && self.below(2) == 0 {
                let file = Node::File(vec![self.one_of(&LINES).to_owned()]);
                files.insert(path.into(), if DIRS.contains(&path) { Node::Dir } else { file });
            }
        }
        files
    }
}

type End = (Files, BTreeMap<ScriptId, Answer>);

/// Runs the programs one after the other on the files themselves. The order of lines is left out, as it is in a rehearsal.
fn end(ground: &Files, programs: &[Vec<Op>], order: &[ScriptId]) -> End {
    let mut files = ground.clone();
    let mut answers = BTreeMap::new();
    for script in order {
        let mut process = Process::on(files);
        answers.insert(*script, process.execute(&programs[script.0]));
        files = process.files;
    }
    for node in files.values_mut() {
        if let Node::File(lines) = node {
            lines.sort();
        }
    }
    (files, answers)
}

fn all_orders(scripts: &[ScriptId]) -> Vec<Vec<ScriptId>> {
    if scripts.is_empty() {
        return vec![Vec::new()];
    }
    let first = |index: usize| {
        let mut rest = scripts.to_vec();
        let script = rest.remove(index);
        all_orders(&rest).into_iter().map(move |order| [vec![script], order].concat())
    };
    (0..scripts.len()).flat_map(first).collect()
}

#[derive(Debug, Default)]
struct Counts {
    with_difference: usize,
    repaired_later: usize,
    with_second_change: usize,
    /// Of both questions.
    runs: usize,
    runs_of_all_orders: usize,
}

fn try_orders(seed: u64, rehearsal: &mut Rehearsal<Machine>, counts: &mut Counts) {
    let (ground, programs) = (rehearsal.scratch().ground.clone(), rehearsal.scratch().programs.clone());
    let scripts: Vec<ScriptId> = (0..programs.len()).map(ScriptId).collect();
    // As jobs of their own, or as two jobs that keep their order.
    let jobs: Vec<Vec<ScriptId>> = if seed.is_multiple_of(2) {
        scripts.iter().map(|script| vec![*script]).collect()
    } else {
        let (one, other) = scripts.split_at(scripts.len() / 2);
        vec![one.to_vec(), other.to_vec()]
    };
    let mut orders = all_orders(&scripts);
    orders.retain(|order| jobs.iter().all(|job| order.iter().filter(|it| job.contains(it)).eq(job)));
    let first = end(&ground, &programs, &orders[0]);
    let differs = orders.iter().any(|order| end(&ground, &programs, order) != first);

    let mut is_found = false;
    for finding in rehearsal.jobs(&jobs).unwrap() {
        assert!(!matches!(finding.problem, Problem::NotAllTried { .. }), "seed {seed}: {finding:?}");
        if let Problem::Order { before, scripts: [one, other] } = &finding.problem
            && finding.grade == Grade::Fault
        {
            is_found = true;
            let ends = [[*one, *other], [*other, *one]]
                .map(|last| end(&ground, &programs, &[before.as_slice(), &last].concat()));
            assert_ne!(ends[0], ends[1], "seed {seed}: no such difference: {finding:?}, {programs:?}");
        }
    }
    assert!(is_found || !differs, "seed {seed}: missed: {ground:?}, {programs:?}");
    counts.with_difference += usize::from(differs);
    // Each finding was seen to be true above: so it is a later script that puts it right in every order.
    counts.repaired_later += usize::from(is_found && !differs);
    counts.runs_of_all_orders += orders.len() * programs.len();
}

fn try_second_run(seed: u64, rehearsal: &mut Rehearsal<Machine>, counts: &mut Counts) {
    let (ground, programs) = (rehearsal.scratch().ground.clone(), rehearsal.scratch().programs.clone());
    let scripts: Vec<ScriptId> = (0..programs.len()).map(ScriptId).collect();
    let twice = end(&ground, &programs, &[scripts.as_slice(), &scripts].concat());
    let differs = end(&ground, &programs, &scripts) != twice;

    let names = ["10-a", "20-b", "30-c", "40-d", "50-e"];
    let directory: Vec<_> = scripts.into_iter().zip(names).collect();
    let mut findings = rehearsal.directory(&directory).unwrap();
    findings.retain(|it| it.problem == Problem::SecondRun);
    // Added lines are a difference and only noted; lines in another order are noted and no difference here.
    let is_fault = findings.iter().any(|it| it.grade == Grade::Fault);
    assert!(differs || !is_fault, "seed {seed}: made up: {findings:?}, {ground:?}, {programs:?}");
    assert!(!differs || !findings.is_empty(), "seed {seed}: missed: {ground:?}, {programs:?}");
    counts.with_second_change += usize::from(differs);
}

mod labs {
    use super::*;

    fn try_seeds(seeds: std::ops::Range<u64>) -> Counts {
        let mut counts = Counts::default();
        for seed in seeds {
            let mut random = Random(seed);
            let ground = random.ground();
            let programs = (0..2 + random.below(4)).map(|_| random.program(2)).collect();
            let mut rehearsal = Rehearsal::new(Machine::new(ground, programs));
            try_orders(seed, &mut rehearsal, &mut counts);
            try_second_run(seed, &mut rehearsal, &mut counts);
            counts.runs += rehearsal.scratch().runs_total();
        }
        counts
    }

    #[test]
    fn no_difference_is_missed_and_none_is_made_up() {
        let [counts, _] = crate::seeds::halves(0, SEEDS).map(try_seeds);
        println!("{} fixed sets of programs: {counts:?}", SEEDS / 2);
        assert!(counts.with_difference > 250, "enough of them matter: {counts:?}");
        assert!(counts.repaired_later * 50 < counts.with_difference, "{counts:?}");
    }
}
