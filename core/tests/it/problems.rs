//! The grouping and timing of problems.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{
    engine::Now,
    model::Cluster,
    names::NodeName,
    ops::examples,
    problems::{Finding, Key, Owner, ProblemEvent, Silence, Survey, Tracker},
    verify::VerifyCode,
};
use uuid::Uuid;

struct Monitor {
    cluster: Cluster,
    tracker: Tracker,
    stored: BTreeMap<Key, String>,
    silences: Vec<Silence>,
    second: u64,
    events: Vec<String>,
}

impl Monitor {
    /// Parses `object:CODE`, with the flags `:warning`, `:planned` and `:unchecked`.
    fn finding(&self, word: &str) -> Finding {
        let parts = Vec::from_iter(word.split(':'));
        let instance = self.cluster.instances.values().find(|it| it.name.as_str() == parts[0]);
        let kind = if instance.is_some() { "instance" } else { "node" };
        Finding {
            error: parts.len() == 2,
            is_planned: parts.contains(&"planned"),
            owner: instance.map(|it| Owner {
                instance: it.uuid,
                project: Uuid::nil(),
                project_name: String::new(),
            }),
            ..Finding::warning(
                kind,
                parts[0].to_owned(),
                VerifyCode::parse(parts[1]).expect("the code exists"),
                word.to_owned(),
            )
        }
    }

    fn pass(&mut self, words: &str) {
        let all = words.split_whitespace().map(|word| self.finding(word));
        let (unchecked, findings): (Vec<_>, Vec<_>) = all.partition(|it| it.text.ends_with("unchecked"));
        let away = findings
            .iter()
            .filter(|it| ["ENODEREACH", "ENODEOFFLINE", "ENODERECOVERY"].contains(&it.code.as_str()));
        let away = BTreeSet::from_iter(away.map(|it| NodeName::parse(&it.object).expect("it is a node")));
        let survey = Survey::new(
            &self.cluster,
            findings,
            &away,
            unchecked.iter().map(Finding::key).collect(),
            |key| self.tracker.is_open(key),
        );
        let now = Now { wall_ms: self.second * 1000, mono_ms: self.second * 1000 };
        for (event, open) in self.tracker.advance(&survey, &self.silences, now) {
            self.stored.insert(open.key.clone(), serde_json::to_string(&open).expect("it is plain data"));
            let sign = match event {
                ProblemEvent::Opened => '+',
                ProblemEvent::Worsened { .. } => '!',
                ProblemEvent::Closed => self.stored.remove(&open.key).map(|_| '-').expect("it was open"),
            };
            let more = ".".repeat(open.problem.consequences.len());
            self.events.push(format!("{}{sign}{}{more}", self.second, open.problem.finding.object));
        }
        self.second += 1;
    }
}

/// Plays phases of so many seconds. An event is its second, a sign, its object and a dot for each consequence.
#[track_caller]
fn check(phases: &[(u64, &str)], expected: &str) {
    let (cluster, tracker) = (examples::cluster(), Tracker::default());
    let mut it = Monitor {
        cluster,
        tracker,
        stored: BTreeMap::new(),
        silences: Vec::new(),
        second: 0,
        events: Vec::new(),
    };
    for &(seconds, words) in phases {
        match words {
            "takeover" => {
                it.tracker = Tracker::new(
                    it.stored.values().map(|it| serde_json::from_str(it).expect("it was stored")).collect(),
                )
            }
            "silence" => {
                it.silences.push(Silence { until_ms: (it.second + seconds) * 1000, ..Silence::default() })
            }
            _ => (0..seconds).for_each(|_| it.pass(words)),
        }
    }
    assert_eq!(it.events.join(" "), expected);
}

const DEAD: &str = "node2:ENODEREACH mail1:EINSTANCESTATE mail1:EINSTANCEBACKUP";
const DOWN: &str = "mail1:EINSTANCESTATE";
const CLOCK: &str = "node2:ENODETIME";

#[test]
fn an_outage_is_one_problem_whatever_its_code() {
    check(&[(9, DEAD), (99, "")], "");
    check(
        &[(20, DEAD), (20, "node2:ENODERECOVERY"), (20, "node2:ENODEOFFLINE"), (20, "")],
        "10+node2.. 70-node2",
    );
    check(
        &[(20, "node2:ENODEREACH node2:ENODECOPY node3:ENODEN1:warning web1:EINSTANCESTATE")],
        "10+node2.. 10+web1",
    );
}

#[test]
fn a_consequence_opens_only_if_it_outlasts_its_cause_by_minutes() {
    check(&[(20, DEAD), (100, DOWN), (200, "")], "10+node2.. 30-node2.");
    check(&[(20, DEAD), (200, DOWN)], "10+node2.. 30-node2. 139+mail1");
}

#[test]
fn a_problem_that_cannot_be_checked_stays_open() {
    check(&[(20, CLOCK), (99, "node2:ENODEREACH")], "10+node2 30+node2");
    check(&[(20, DOWN), (99, DEAD)], "10+mail1 30+node2..");
    check(&[(20, DOWN), (80, "mail1:EINSTANCESTATE:unchecked"), (20, "")], "10+mail1 110-mail1");
}

#[test]
fn an_earlier_shortage_is_not_blamed_on_an_outage() {
    let short = "node3:ENODECPU:warning";
    check(
        &[(20, short), (20, &format!("{short} node2:ENODEREACH")), (20, short)],
        "10+node3 30+node2 50-node2",
    );
}

#[test]
fn flapping_is_reported_and_damped() {
    check(&[(3, CLOCK), (3, "")].repeat(100), "12+node2");
    check(&[(30, CLOCK), (30, "")].repeat(60), "10+node2 40-node2 70+node2");
    check(&[(200, CLOCK), (200, "")].repeat(9), "10+node2 210-node2 410+node2 720-node2 810+node2");
    check(&[(20, CLOCK), (3980, "")].repeat(2), "10+node2 30-node2 4010+node2 4030-node2");
}

#[test]
fn only_the_first_change_to_an_error_is_announced() {
    check(&[(20, "node2:ENODEMEM:warning"), (20, "node2:ENODEMEM")].repeat(3), "10+node2 20!node2");
}

#[test]
fn planned_work_opens_nothing_and_closes_nothing() {
    let maintenance = &*format!("node2:ENODEMAINTENANCE:planned {DEAD} node3:ENODEN1:warning");
    check(&[(999, maintenance), (30, DOWN), (999, "mail1:EINSTANCEMIRROR:planned")], "");
    check(&[(20, DEAD), (80, maintenance), (20, "")], "10+node2.. 110-node2");
    check(&[(20, maintenance), (20, DEAD)], "30+node2..");
}

#[test]
fn a_silence_delays_the_start_but_not_the_end() {
    check(&[(50, "silence"), (60, CLOCK), (999, "silence"), (20, "")], "50+node2 70-node2");
}

#[test]
fn a_new_master_repeats_nothing_and_does_not_close_what_it_has_yet_to_learn() {
    check(&[(20, DEAD), (0, "takeover"), (20, DEAD), (0, "takeover"), (20, "")], "10+node2.. 50-node2");
    check(&[(20, CLOCK), (0, "takeover"), (30, ""), (50, CLOCK), (20, "")], "10+node2 110-node2");
}
