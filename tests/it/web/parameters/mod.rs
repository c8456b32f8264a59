//! Every parameter that Ganeti has for a resource takes effect, is refused by name, or makes no difference.
//!
//! The list of parameters comes from Ganeti's own handlers and opcodes. `table.rs` describes the tables.

mod run;
mod table;

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::{Map, Value};

use self::run::{JOB_OPTIONS, Runner};
use self::table::Section;
use super::{ganeti, serve};
use crate::harness::{
    cluster::{self, Cluster},
    python::{python, tests_dir},
};

const INSTANCES: &str = include_str!("instances.txt");
const OTHERS: &str = include_str!("others.txt");

/// One method of one of Ganeti's resources.
struct Documented {
    method: String,
    /// With `*` for names.
    path: String,
    defaults: Map<String, Value>,
}

impl Documented {
    fn is(&self, method: &str, path: &str) -> bool {
        let (ours, theirs) = (self.path.split('/'), path.split('?').next().unwrap().split('/'));
        self.method == method
            && ours.clone().count() == theirs.clone().count()
            && ours.zip(theirs).all(|(ours, theirs)| ours == "*" || ours == theirs)
    }

    fn makes_jobs(&self) -> bool {
        self.defaults.contains_key("depends") && self.path != "/2/modify"
    }
}

fn documented() -> Option<Vec<Documented>> {
    let mut command = Command::new(python());
    command.arg(tests_dir().join("python/ganeti_parameters.py")).arg(ganeti()?);
    let parse = |line| {
        let (method, path, defaults) = serde_json::from_str(line).unwrap();
        Documented { method, path, defaults }
    };
    Some(cluster::run(command).exits(0).stdout.lines().map(parse).collect())
}

#[test]
fn the_tables_have_every_parameter_of_every_served_method() {
    let Some(documented) = documented() else { return };
    let sections: Vec<Section> = [INSTANCES, OTHERS].into_iter().flat_map(table::parse).collect();
    let is_served = |method: &&Documented| {
        let mut lines =
            include_str!("../methods.txt").lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        !lines.any(|words| words[5] == "501" && method.is(words[0], words[1]))
    };
    let (mut missing, mut count) = (Vec::new(), 0);
    for method in documented.iter().filter(is_served) {
        let own = sections.iter().filter(|section| method.is(section.method, section.path));
        let mut covered: BTreeSet<String> = own.clone().flat_map(Section::parameters).collect();
        if method.makes_jobs() && own.count() > 0 {
            covered.extend(JOB_OPTIONS.map(str::to_owned));
        }
        let names = method.defaults.keys().filter(|name| !covered.contains(*name));
        missing.extend(names.map(|name| format!("{} {} {name}", method.method, method.path)));
        count += method.defaults.len();
    }
    assert!(missing.is_empty(), "{}", missing.join("\n"));
    assert!(count > 500, "only {count} parameters were found in Ganeti");
}

fn run_table(text: &'static str, masters: &str) {
    let Some(documented) = documented() else { return };
    let cluster = Cluster::with(&["--nodes", "3", "--masters", masters]);
    cluster.ok("cluster modify --hooks-version 2");
    for node in 1..=3 {
        cluster.os(node, "noop", "exit 0");
        cluster.os(node, "other", "exit 0");
    }
    let web = serve(&cluster, "");
    std::fs::write(cluster.dir().join("web/users"), "writer writer admin\n").unwrap();
    let mut runner = Runner { cluster: &cluster, web: &web, failures: Vec::new() };
    let mut seen = BTreeSet::new();
    for section in table::parse(text) {
        let method = documented.iter().find(|method| method.is(section.method, section.path));
        let method = method.unwrap_or_else(|| panic!("Ganeti has no {} {}", section.method, section.path));
        runner.run(&section, method, seen.insert((&method.method, &method.path)));
    }
    assert!(runner.failures.is_empty(), "{}", runner.failures.join("\n"));
}

mod long {
    use super::*;

    #[test]
    fn parameters_of_other_resources_take_effect_or_are_refused() {
        run_table(OTHERS, "2");
    }

    #[test]
    fn parameters_of_instances_take_effect_or_are_refused() {
        run_table(INSTANCES, "1");
    }
}
