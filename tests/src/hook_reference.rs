//! Generates `docs/hooks/reference.md` from the operations table and its examples: the directories, nodes and variables of
//! each operation in both interface versions. Also parses the page's tables, for tests that compare them with what scripts
//! really see.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{
    hooks::{HookPhase, HooksVersion},
    names::NodeName,
    ops::AFTER_VARIABLES,
    reference::{
        OperationHooks, PointHooks, PointKind, PointVariable, Presence, Reference, Variable, after_in_global,
        common_variables, described_name,
    },
};

const HEAD: &str = "# Hook reference\n\n\
    This page is generated from the operations table, and a test checks that it is current. Run that test with\n\
    `MUSTER_UPDATE_DOCS=1` to regenerate it. See [Writing hooks](writing.md) for an introduction, and\n\
    [Hook rules](rules.md) for how scripts run and what their results mean.\n\n\
    A cluster uses one version of the hook interface: version 1, unless `gnt-cluster init` or `modify` was run with\n\
    `--hooks-version 2`. Version 1 is the one that the hook rules specify. Version 2 has the codes, directories, variables\n\
    and nodes that scripts written for Ganeti 2 and 3 expect. In version 2, as in Ganeti 3, `gnt-cluster master-failover`\n\
    runs no hooks of its own.\n\n\
    Every variable has the prefix `GANETI_`. The column \"set\" shows when a variable is present:\n\n\
    - \"always\": in all examples of the operation, which cover its variants.\n\
    - \"when given\": in some of them.\n\
    - \"for each\": once for each disk, NIC or node. `n` counts from 0 without gaps, and `name` is the node's name.\n\
    - \"for each in a network\": once for each NIC that is in a network, and not for other NICs.\n\
    - \"for each on a bridge\": once for each NIC whose mode is bridged.\n\
    - \"for each that has one\": once for each disk or NIC that has such a value. `INSTANCE_DISKn_VG` and\n  \
    `INSTANCE_DISKn_PROVIDER` are set in every operation that describes such a disk.\n\
    - \"for each that is set\": once for each such parameter that has a value in any layer; `name` is its name.\n\n\
    The [parameter reference](../reference/parameters.md) describes the hypervisor, backend, disk and NIC parameters.\n\n\
    In version 2, post scripts receive the variables marked \"yes\" a second time, with the prefix `GANETI_POST_`. These\n\
    describe the target of the operation as it was left or, if it was removed, in its last state.\n\n\
    ## Every operation, in both versions\n\n";

const AFTER_HEAD: &str = "\n## After every operation\n\n\
    These variables are set in `global-post.d` (on the master, at the end of every job) and in `PREFIX-failed.d` (on the\n\
    nodes of the pre phase, after an operation was denied or failed). In version 2 they are also set in an operation's own\n\
    post scripts. In version 1, post scripts see the same environment as pre scripts, except for the phase. Scripts that\n\
    run after a failure receive all of these variables.\n\n";

const POINTS_HEAD: &str = "\n## Other hook points\n\n\
    These are the same in both versions, except that only version 2 has the master address hooks. Each section lists all\n\
    variables of its directory. Any other variable is unset, so a script with `set -u` exits when it reads one.\n\
    The same lists are used by `gnt-hooks lint`. The [directories of effects](effect-reference.md) have the variables of the global ones.\n";
/// Precedes the names of the variables that a point has in common with every operation.
const POINT_COMMON: &str = "As in [every operation](#every-operation-in-both-versions): ";

/// The section that has the variables which all operations on an instance share in version 2.
const INSTANCE_HEADING: &str = "Instance variables";
const INSTANCE_HEAD: &str =
    "The operations on an instance have these, in addition to those in their own sections.";
const INSTANCE_LINK: &str = "It also has the [instance variables](#instance-variables).";

const POINTS_GLOBAL: &str =
    "Scripts also receive the operation's own variables, if it has hooks of its own in the cluster's version";
const POINTS_GLOBAL_POST: &str = ".\n\
    In version 2, after a success, that includes those with the prefix `GANETI_POST_`. None of the operation's variables\n\
    is set after a job that was refused or never started";

/// The heading of a version's part.
fn version_heading(version: HooksVersion) -> String {
    format!("## Interface version {version}")
}

pub fn hook_reference() -> String {
    let mut text = HEAD.to_owned();
    text += "| variable | set | meaning |\n|---|---|---|\n";
    for (name, presence, meaning) in common_variables() {
        text += &format!("| {name} | {} | {meaning} |\n", presence.words(name));
    }
    text += AFTER_HEAD;
    text += "| variable | in post scripts | in global-post.d | meaning |\n|---|---|---|---|\n";
    for (name, meaning, with_success) in AFTER_VARIABLES {
        let told = HooksVersion::ALL
            .into_iter()
            .filter(|version| with_success && version.tells_of_job(HookPhase::Post));
        let told: Vec<&str> = told.map(HooksVersion::value).collect();
        let told =
            if told.is_empty() { "no".to_owned() } else { format!("of version {}", told.join(" and ")) };
        text += &format!("| {name} | {told} | {} | {meaning} |\n", after_in_global(name).1);
    }
    text += POINTS_HEAD;
    for point in muster_core::reference::points(HooksVersion::V2) {
        if point.kind != PointKind::Effect {
            text += &point_section(&point);
        }
    }
    for version in HooksVersion::ALL {
        text += &format!("\n{}\n", version_heading(version));
        let operations = Reference::new(version).operations;
        let shared = instance_variables(&operations);
        if !shared.is_empty() {
            text +=
                &format!("\n### {INSTANCE_HEADING}\n\n{INSTANCE_HEAD}\n\n{}", table(shared.iter().copied()));
        }
        for operation in &operations {
            text += &section(operation, &shared);
        }
    }
    text
}

fn names(nodes: &[NodeName]) -> String {
    let names: Vec<&str> = nodes.iter().map(NodeName::as_str).collect();
    if names.is_empty() { "no node".to_owned() } else { names.join(", ") }
}

/// Whether an operation has a variable as it is described, whatever the example.
fn has(operation: &OperationHooks, variable: &Variable) -> bool {
    operation.own.iter().any(|own| Variable { example: variable.example.clone(), ..own.clone() } == *variable)
}

/// Returns the variables that are the same in all operations which describe a whole instance.
fn instance_variables(operations: &[OperationHooks]) -> Vec<&Variable> {
    let is_parameter = |variable: &Variable| variable.name.starts_with("INSTANCE_HV_");
    let describing = Vec::from_iter(operations.iter().filter(|it| it.own.iter().any(is_parameter)));
    let first = describing.first().into_iter().flat_map(|it| &it.own);
    first
        .filter(|it| {
            it.name.starts_with("INSTANCE_") && describing.iter().all(|operation| has(operation, it))
        })
        .collect()
}

fn table<'a>(variables: impl Iterator<Item = &'a Variable>) -> String {
    let mut text = "| variable | set | POST_ | example | meaning |\n|---|---|---|---|---|\n".to_owned();
    for Variable { name, presence, restated, example, meaning } in variables {
        let restated = if *restated { "yes" } else { "" };
        text += &format!("| {name} | {} | {restated} | `{example}` | {meaning} |\n", presence.words(name));
    }
    text
}

fn section(operation: &OperationHooks, shared: &[&Variable]) -> String {
    let directories: Vec<String> = operation
        .phases()
        .into_iter()
        .map(|phase| format!("`{}`", phase.directory(operation.prefix)))
        .collect();
    let mut text = format!("\n### {}\n\n{}\n\n", operation.op_id, directories.join(", "));
    text += &format!("{}. ", operation.commands);
    text += &format!("`OP_CODE` {}, `OBJECT_TYPE` {}. ", operation.op_code, operation.object);
    text += &format!("pre on {}; post on {}. ", operation.pre_on, operation.post_on);
    let (env, nodes) = (&operation.example.env, &operation.example.nodes);
    text += &format!("In an example with master {}: ", env.get("MASTER").unwrap_or_default());
    text += &format!("pre on {}; post on {}.", names(&nodes.pre), names(&nodes.post));
    let shared = if shared.iter().all(|it| has(operation, it)) { shared } else { &[] };
    if !shared.is_empty() {
        text += &format!(" {INSTANCE_LINK}");
    }
    text + "\n\n" + &table(operation.own.iter().filter(|own| shared.iter().all(|it| it.name != own.name)))
}

fn point_section(point: &PointHooks) -> String {
    let mut text = format!("\n### {}\n\nScripts run {}.\n\n", point.directory, point.when);
    let (common, own): (Vec<&PointVariable>, Vec<&PointVariable>) =
        point.variables.iter().partition(|variable| common_variables().any(|it| it == **variable));
    text += &format!("{POINT_COMMON}{}.\n", Vec::from_iter(common.iter().map(|(name, ..)| *name)).join(", "));
    if !own.is_empty() {
        text += "\n| variable | set | meaning |\n|---|---|---|\n";
    }
    for (name, presence, meaning) in own {
        let set = match (point.kind, presence) {
            (PointKind::Global, Presence::Sometimes)
                if AFTER_VARIABLES.iter().any(|(after, ..)| after == name) =>
            {
                after_in_global(name).1
            }
            (
                PointKind::Global
                | PointKind::Effect
                | PointKind::Event
                | PointKind::Sync
                | PointKind::Place
                | PointKind::Roll
                | PointKind::Drill
                | PointKind::Console,
                _,
            ) => presence.words(name),
        };
        text += &format!("| {name} | {set} | {meaning} |\n");
    }
    if point.kind == PointKind::Global {
        let more = if point.phase == HookPhase::Post { POINTS_GLOBAL_POST } else { "" };
        text += &format!("\n{POINTS_GLOBAL}{more}.\n");
    }
    text
}

/// The condition under which a variable is set, according to the page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Said {
    /// In every run.
    Always,
    /// For each disk, network card or node.
    ForEach,
    /// For each network card that is in a network.
    ForEachInNetwork,
    /// In some runs.
    Sometimes,
}

impl Said {
    fn of(words: &str) -> Self {
        match words {
            "always" => Said::Always,
            "for each" => Said::ForEach,
            "for each in a network" => Said::ForEachInNetwork,
            _ => Said::Sometimes,
        }
    }
}

/// One table of the page: variable names as documented, and when they are set.
pub type Table = BTreeMap<String, Said>;

/// The page's description of one operation.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Documented {
    /// `GANETI_OP_CODE`.
    pub op_code: String,
    /// The names of its directories.
    pub directories: BTreeSet<String>,
    /// Before, without what every operation has.
    pub pre: Table,
    /// After, without what every operation has.
    pub post: Table,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Document {
    /// Of every operation.
    pub common: Table,
    /// Of every operation, after it, with the versions whose post scripts have it; scripts of a failure have it in all.
    pub after: BTreeMap<String, String>,
    /// By the directory: of points beside those of operations, for global ones without the operation's own.
    pub points: BTreeMap<String, Table>,
    /// By the version's number and `GANETI_OP_ID`.
    pub operations: BTreeMap<(String, String), Documented>,
}

impl Document {
    /// Reads the text of `docs/hooks/reference.md`; it must have the form that [`hook_reference`] gives it.
    pub fn read(text: &str) -> Self {
        let mut document = Document::default();
        let (mut part, mut heading, mut shared) = (String::new(), String::new(), Documented::default());
        for line in text.lines() {
            if let Some(name) = line.strip_prefix("## ") {
                name.clone_into(&mut part);
                heading.clear();
            } else if let Some(name) = line.strip_prefix("### ") {
                name.clone_into(&mut heading);
            }
            let cells: Vec<&str> = line.split('|').map(str::trim).collect();
            let version = part.strip_prefix("Interface version ");
            match (version, &cells[..]) {
                (Some(_), _) if heading == INSTANCE_HEADING => shared.read(line, &cells),
                (Some(version), _) if !heading.is_empty() => {
                    let operation =
                        document.operations.entry((version.to_owned(), heading.clone())).or_default();
                    operation.read(line, &cells);
                    if line.ends_with(INSTANCE_LINK) {
                        (operation.pre, operation.post) = (shared.pre.clone(), shared.post.clone());
                    }
                }
                (None, _) if line.starts_with(POINT_COMMON) => {
                    let names = line[POINT_COMMON.len()..].trim_end_matches('.').split(", ");
                    let common =
                        names.filter_map(|name| Some((name.to_owned(), *document.common.get(name)?)));
                    document.points.insert(heading.clone(), common.collect());
                }
                (None, ["", name, set, _, _, ""]) if part.starts_with("After ") && is_variable(name) => {
                    document.after.insert((*name).to_owned(), (*set).to_owned());
                }
                (None, ["", name, set, _, ""]) if is_variable(name) => {
                    let table = if heading.is_empty() {
                        &mut document.common
                    } else {
                        document.points.entry(heading.clone()).or_default()
                    };
                    table.insert((*name).to_owned(), Said::of(set));
                }
                _ => {}
            }
        }
        document
    }

    /// What scripts of an operation have in a phase: all names as they are described, with when they are set.
    pub fn variables(&self, version: HooksVersion, op_id: &str, phase: HookPhase) -> Option<Table> {
        let operation = self.operations.get(&(version.value().to_owned(), op_id.to_owned()))?;
        let own = match phase {
            HookPhase::Pre | HookPhase::Failed => &operation.pre,
            HookPhase::Post => &operation.post,
        };
        let after = self.after.iter().filter(|(_, post)| match phase {
            HookPhase::Pre => false,
            HookPhase::Post => post.split_whitespace().any(|word| word == version.value()),
            HookPhase::Failed => true,
        });
        let after = after.map(|(name, _)| (name.clone(), Said::Always));
        let all = self.common.iter().chain(own).map(|(name, said)| (name.clone(), *said));
        Some(all.chain(after).collect())
    }
}

fn is_variable(cell: &str) -> bool {
    !cell.is_empty() && cell != "variable" && !cell.starts_with('-')
}

impl Documented {
    fn read(&mut self, line: &str, cells: &[&str]) {
        if line.starts_with('`') {
            self.directories = line.split(", ").map(|name| name.trim_matches('`').to_owned()).collect();
        } else if let Some((_, rest)) = line.split_once("`OP_CODE` ") {
            self.op_code = rest.split(',').next().unwrap_or_default().to_owned();
        } else if let ["", name, set, restated, _, _, ""] = cells[..]
            && is_variable(name)
        {
            for table in [&mut self.pre, &mut self.post] {
                table.insert(name.to_owned(), Said::of(set));
            }
            if restated == "yes" {
                self.post.insert(format!("POST_{name}"), Said::of(set));
            }
        }
    }
}

/// A described name's parts around the number, `POST_INSTANCE_NIC` and `_IP`.
fn around_number(described: &str) -> Option<(&str, &str)> {
    ["NICn_", "DISKn_"].iter().find_map(|middle| {
        let number = described.find(middle)? + middle.len() - 2;
        Some((&described[..number], &described[number + 1..]))
    })
}

/// Of one of many: variables that are there for one disk or network card, and those of it that are not there although they
/// are documented for each. Of those of a network all are there, or none.
fn holes(documented: &Table, names: &[String]) -> Vec<String> {
    let mut found = Vec::new();
    let parts = || documented.iter().filter_map(|(name, said)| Some((around_number(name)?, *said)));
    let has = |stem: &str, number: usize, rest: &str| {
        let name = format!("{stem}{number}{rest}");
        names.contains(&name)
    };
    for number in 0.. {
        let there: BTreeSet<(&str, bool)> = parts()
            .filter(|((stem, rest), _)| has(stem, number, rest))
            .map(|((stem, _), said)| (stem, said == Said::ForEachInNetwork))
            .collect();
        if there.is_empty() {
            return found;
        }
        for ((stem, rest), said) in parts() {
            let is_due = match said {
                Said::ForEach => there.iter().any(|(other, _)| *other == stem),
                Said::ForEachInNetwork => there.contains(&(stem, true)),
                Said::Always | Said::Sometimes => false,
            };
            if is_due && !has(stem, number, rest) {
                found.push(format!("{stem}n{rest} is not set for each"));
            }
        }
    }
    found
}

/// Compares what scripts of an operation saw with what is documented, both ways; the names are without prefix. Every
/// list is one script's variables, and together they must show all that is documented unless `some` is enough.
pub fn differences(documented: &Table, exported: &[Vec<String>], some: bool) -> Vec<String> {
    let described = |name: &String| match name.strip_prefix("POST_") {
        Some(rest) if documented.contains_key(&format!("POST_{}", described_name(rest))) => {
            format!("POST_{}", described_name(rest))
        }
        Some(_) | None => described_name(name).into_owned(),
    };
    let mut seen = BTreeSet::new();
    let mut found = Vec::new();
    for names in exported {
        found.extend(holes(documented, names));
        let names: BTreeSet<String> = names.iter().map(described).collect();
        found.extend(
            names
                .iter()
                .filter(|name| !documented.contains_key(*name))
                .map(|name| format!("{name} is not documented")),
        );
        let always = documented.iter().filter(|(_, said)| **said == Said::Always);
        found.extend(
            always
                .filter(|(name, _)| !names.contains(*name))
                .map(|(name, _)| format!("{name} is not always set")),
        );
        seen.extend(names);
    }
    if !some {
        let missing = documented.keys().filter(|name| !seen.contains(*name));
        found.extend(missing.map(|name| format!("{name} is never set")));
    }
    found.sort();
    found.dedup();
    found
}
