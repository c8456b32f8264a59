//! Runs the sections of a table against a cluster, and collects what fails.

use std::process::Command;

use muster_proto::v1::JobStatus;
use serde_json::Value;

use super::{
    Documented,
    table::{Check, Section, name_of},
};
use crate::{
    harness::cluster::{self, Cluster},
    web::{Web, ask, job_of, request},
};

/// The parameters that every job has. [`Runner::job_options`] tries them on each resource.
pub(super) const JOB_OPTIONS: [&str; 7] =
    ["dry-run", "dry_run", "priority", "reason", "depends", "comment", "debug_level"];

pub(super) struct Runner<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) web: &'a Web,
    pub(super) failures: Vec<String>,
}

impl Runner<'_> {
    /// Runs a section; the first of a method also gets the checks that all methods share.
    pub(super) fn run(&mut self, section: &Section, method: &Documented, mut is_first: bool) {
        for (kind, row) in &section.rows {
            if *kind != "gnt" && std::mem::take(&mut is_first) {
                self.shared_checks(section, method);
            }
            let words: Vec<&str> = row.split(' ').collect();
            match *kind {
                "gnt" => drop(self.cluster.ok(row)),
                "lose" => self.lose(words[0], words[1].parse().unwrap()),
                "refused" => self.refused(section, &words),
                "same" => {
                    self.same(section, method, &words.iter().map(std::slice::from_ref).collect::<Vec<_>>())
                }
                "with" => self.effect(section, method, row),
                other => panic!("no such row: {other}"),
            }
        }
    }

    fn fail(&mut self, section: &Section, what: &str) {
        self.failures.push(format!("{} {}: {what}", section.method, section.path));
    }

    fn lose(&self, instance: &str, disk: usize) {
        let mut find = Command::new("find");
        let uuid = &self.cluster.instance(instance).disks[disk].uuid;
        find.arg(self.cluster.dir()).args(["-name", &format!("{uuid}.raw"), "-print", "-delete"]);
        cluster::run(find).says(&[uuid]);
    }

    /// Sends unknown parameters, a value of no parameter's type for each known one, Ganeti's defaults, and the options of jobs.
    fn shared_checks(&mut self, section: &Section, method: &Documented) {
        let known = method.defaults.iter().filter(|(name, _)| !name.contains('.'));
        let mut wrong = vec!["nonsense=false".to_owned(), "?nonsense=1".to_owned()];
        if !section.body.is_string() {
            wrong.extend(known.clone().map(|(name, _)| format!("{name}=1.5")));
            // Muster's default for `hotplug` is neither true nor false (docs/automation/remote-api.md).
            let unset = known.filter(|(name, _)| section.body.get(name).is_none() && *name != "hotplug");
            let defaults: Vec<String> = unset.map(|(name, default)| format!("{name}={default}")).collect();
            self.same(section, method, &[&defaults.iter().map(String::as_str).collect::<Vec<_>>()]);
        }
        self.refused(section, &wrong.iter().map(String::as_str).collect::<Vec<_>>());
        if method.makes_jobs() {
            self.job_options(section);
        }
    }

    fn job_options(&mut self, section: &Section) {
        self.refused(section, &[r#"comment="x""#, "debug_level=1", "priority=20", "depends=[[-1,[]]]"]);
        let mut in_body = vec![
            "dry_run=true",
            "priority=-7",
            r#"reason=[["user","second",0]]"#,
            r#"depends=[[1,["success"]]]"#,
        ];
        if section.body.is_string() {
            in_body = vec!["dry_run=true", "priority=-7", "reason=second"];
        }
        let serial = self.cluster.info().serial;
        let requests = [section.request(&["?dry-run=1", "?reason=first"]), section.request(&in_body)];
        let answers = ask(self.web, 1, &requests);
        let (first, second) = (job_of(self.cluster, &answers[0]), job_of(self.cluster, &answers[1]));
        let seen = (first.dry_run, &*first.reason, second.dry_run, &*second.reason, second.priority);
        if seen != (true, "first", true, "second", -7)
            || second.depends.is_empty() != section.body.is_string()
        {
            self.fail(section, &format!("the options of jobs: {seen:?} {:?}", second.depends));
        }
        if self.cluster.info().serial != serial {
            self.fail(section, "a dry run changed the cluster");
        }
    }

    fn refused(&mut self, section: &Section, settings: &[&str]) {
        let jobs = self.cluster.jobs().len();
        let requests: Vec<Value> = settings.iter().map(|setting| section.request(&[setting])).collect();
        for (setting, (status, explain)) in settings.iter().zip(ask(self.web, 1, &requests)) {
            if status != 400 || !name_of(setting).split('.').all(|part| explain.contains(part)) {
                self.fail(section, &format!("{setting} is not refused by name: {status} {explain}"));
            }
        }
        if self.cluster.jobs().len() != jobs {
            self.fail(section, &format!("one of {settings:?} made a job"));
        }
    }

    /// Compares the request with each of the variants: the operation of a dry run, or the answer without its changing numbers.
    fn same(&mut self, section: &Section, method: &Documented, variants: &[&[&str]]) {
        let dry_run: &[&str] = if method.makes_jobs() { &["?dry-run=1"] } else { &[] };
        let all = [&[][..]].into_iter().chain(variants.iter().copied());
        let requests: Vec<Value> =
            all.map(|settings| section.request(&[dry_run, settings].concat())).collect();
        let result = |answer: &(u16, String)| match method.makes_jobs() && answer.0 == 200 {
            true => Ok(job_of(self.cluster, answer).operation),
            // The answer is a new UUID.
            false if method.is("POST", "/2/filters") => Err(answer.0.to_string()),
            false => {
                Err(format!("{} {}", answer.0, answer.1.replace(|digit: char| digit.is_ascii_digit(), "")))
            }
        };
        let results = Vec::from_iter(ask(self.web, 1, &requests).iter().map(result));
        for (settings, result) in variants.iter().zip(&results[1..]) {
            if *result != results[0] || result.as_ref().is_err_and(|text| text.starts_with("400")) {
                self.fail(section, &format!("{settings:?} gives {result:?}, not {:?}", results[0]));
            }
        }
    }

    fn effect(&mut self, section: &Section, method: &Documented, row: &'static str) {
        let (settings, expected) = row.split_once(" => ").unwrap();
        let checks: Vec<Check> = expected.split(' ').filter_map(Check::parse).collect();
        let look = |settings: &[&str]| -> Vec<Value> {
            let one = |check: &Check| match check.path {
                "" => section.request(settings),
                path => request("GET", path, &Value::Null),
            };
            checks.iter().map(one).collect()
        };
        let settings: Vec<&str> = settings.split(' ').collect();
        let mut before = ask(self.web, 1, &[look(&[]), vec![section.request(&settings)]].concat());
        let (answer, mut has_effect) = (before.pop().unwrap(), false);
        if answer.0 != 200 {
            return self.fail(section, &format!("{row}: {answer:?}"));
        }
        if method.makes_jobs() {
            let job = job_of(self.cluster, &answer);
            job.child_jobs.iter().for_each(|child| drop(self.cluster.job_end(*child)));
            if job.status() != JobStatus::Success {
                return self.fail(section, &format!("{row}: {:?}", job.error));
            }
            for (name, value) in expected
                .split(' ')
                .filter(|check| !check.contains('#'))
                .map(|check| check.split_once('=').unwrap())
            {
                has_effect = true;
                let found = match name.strip_prefix("replica.") {
                    Some(instance) => Some(self.cluster.instance(instance).disks[0].mirrors[0].state.clone()),
                    None => job.env.get(&format!("GANETI_{name}")).cloned(),
                };
                if found.as_deref() != Some(value) {
                    self.fail(section, &format!("{row}: {name} is {found:?}"));
                }
            }
        }
        for ((check, before), after) in checks.iter().zip(&before).zip(ask(self.web, 1, &look(&settings))) {
            let (before, after) = (check.value(before), check.value(&after));
            has_effect |= before != after;
            if !check.holds(&before, &after) {
                self.fail(section, &format!("{row}: {before} became {after}"));
            }
        }
        if !has_effect {
            self.fail(section, &format!("{row}: all of it was so before"));
        }
    }
}
