//! Judges the answers that guards give to existing instances in the sandbox, and collects the results of an audit.
//!
//! A script is judged by its directory's policy, whatever its mode. An answer that depends on something which the sandbox
//! lacks is a *doubt*, whether the script has passed or failed.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use crate::{
    engine::PresentState,
    hooks::{Class, PLACE_DIRECTORY, ScriptOutcome, ScriptResult},
    model::Instance,
    name_ranges::name_ranges,
    names::{InstanceName, NodeName},
    text::{clipped, counted},
};

/// The most characters of a script's words that are kept.
const WORDS_CHARS_MAX: usize = 500;

/// The meaning of one script's answer for one instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Judgment {
    Allows,
    /// With the script's words.
    Denies(String),
    /// With the reason why the answer cannot be trusted.
    Unknown(String),
}

impl Judgment {
    /// Judges the result of a script that has not lacked anything in the sandbox. Its name is `DIRECTORY/NAME`.
    pub fn of(state: PresentState<'_>, script: &ScriptResult) -> Self {
        // The sandbox has the lowest priority, so a real run might end in time.
        if matches!(script.outcome, ScriptOutcome::TimedOut { .. }) {
            return Judgment::Unknown("it has timed out".to_owned());
        }
        let (directory, name) = split_name(&script.name);
        match state.cluster.hooks.of(directory).class(&script.outcome) {
            Class::Error => Judgment::Denies(words(script)),
            Class::Deferred => Judgment::Denies(format!("deferred: {}", words(script))),
            Class::Success | Class::Warning if directory == PLACE_DIRECTORY => {
                let vetoes = state.vetoes(&ScriptResult { name: name.to_owned(), ..script.clone() });
                if vetoes.is_empty() { Judgment::Allows } else { Judgment::Denies(vetoes.join("; ")) }
            }
            Class::Success | Class::Warning => Judgment::Allows,
        }
    }
}

fn split_name(name: &str) -> (&str, &str) {
    name.split_once('/').unwrap_or(("", name))
}

/// Joins a script's output into one line. The outcome comes first, unless it is an exit code that the output explains.
fn words(script: &ScriptResult) -> String {
    let output = format!("{}\n{}", script.stdout.text(), script.stderr.text());
    let lines = Vec::from_iter(output.lines().map(str::trim).filter(|line| !line.is_empty()));
    let words = clipped(&lines.join(" "), WORDS_CHARS_MAX);
    if words.is_empty() {
        script.outcome.text()
    } else if matches!(script.outcome, ScriptOutcome::Failed { .. }) {
        words
    } else {
        format!("{}: {words}", script.outcome.text())
    }
}

/// A script's denial of an instance. Links to one script, and its copies on other nodes, give the same denial.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct GuardDenial {
    pub instance: InstanceName,
    pub instance_uuid: Uuid,
    /// The file's name, without a directory.
    pub script: String,
    pub text: String,
}

/// The places in which a script has given an answer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GuardPlaces {
    pub directories: BTreeSet<String>,
    pub nodes: BTreeSet<NodeName>,
}

impl GuardPlaces {
    fn add(&mut self, directory: &str, node: &NodeName) {
        self.directories.insert(directory.to_owned());
        self.nodes.insert(node.clone());
    }
}

/// The source of answers that are not known.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Doubted {
    /// A node that could not run its scripts.
    Node(NodeName),
    /// The scripts with this file name.
    Script(String),
}

/// The answers of one source that are not known.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GuardDoubt {
    /// The reason of the first one.
    pub reason: String,
    pub places: GuardPlaces,
    pub instances: BTreeSet<Uuid>,
}

impl GuardDoubt {
    /// Describes it in one line.
    pub fn text(&self, doubted: &Doubted) -> String {
        let subject = match doubted {
            Doubted::Node(node) => format!("the scripts on {node}"),
            Doubted::Script(name) => {
                format!("{name} on {}", name_ranges(self.places.nodes.iter().map(NodeName::as_str)))
            }
        };
        format!("cannot judge {subject} for {}: {}", counted(self.instances.len(), "instance"), self.reason)
    }
}

/// The results of an audit so far.
#[derive(Debug, Clone, Default)]
pub struct AuditTally {
    /// The denials since [`AuditTally::take_denials`].
    new_denials: BTreeMap<GuardDenial, GuardPlaces>,
    /// The first of the denials that were taken.
    pub(crate) first_denials: Vec<GuardDenial>,
    /// The number of the others.
    pub(crate) more_denials: usize,
    pub doubts: BTreeMap<Doubted, GuardDoubt>,
    /// The number of answers, known or not.
    pub answers: u64,
}

impl AuditTally {
    /// The most denials that are kept for the record. Each may open a problem, and so send a notification.
    pub(crate) const KEPT_MAX: usize = 200;

    /// Counts the answer of a script, whose name is `DIRECTORY/NAME`.
    pub fn add(&mut self, instance: &Instance, node: &NodeName, script: &str, judgment: Judgment) {
        let (directory, name) = split_name(script);
        self.answers += 1;
        match judgment {
            Judgment::Allows => {}
            Judgment::Denies(text) => {
                let denial = GuardDenial {
                    instance: instance.name.clone(),
                    instance_uuid: instance.uuid,
                    script: name.to_owned(),
                    text,
                };
                self.new_denials.entry(denial).or_default().add(directory, node);
            }
            Judgment::Unknown(reason) => {
                self.doubt(Doubted::Script(name.to_owned()), instance, &reason).places.add(directory, node);
            }
        }
    }

    /// Notes that a node could not run its scripts for an instance.
    pub fn add_failed_node(&mut self, instance: &Instance, node: &NodeName, reason: &str) {
        self.doubt(Doubted::Node(node.clone()), instance, reason).places.nodes.insert(node.clone());
    }

    fn doubt(&mut self, doubted: Doubted, instance: &Instance, reason: &str) -> &mut GuardDoubt {
        let new = || GuardDoubt { reason: clipped(reason, WORDS_CHARS_MAX), ..GuardDoubt::default() };
        let doubt = self.doubts.entry(doubted).or_insert_with(new);
        doubt.instances.insert(instance.uuid);
        doubt
    }

    /// Returns the denials since the last call. Call it when all answers for their instances are in.
    pub fn take_denials(&mut self) -> BTreeMap<GuardDenial, GuardPlaces> {
        let denials = std::mem::take(&mut self.new_denials);
        let room = Self::KEPT_MAX.saturating_sub(self.first_denials.len());
        self.first_denials.extend(denials.keys().take(room).cloned());
        self.more_denials += denials.len().saturating_sub(room);
        denials
    }

    /// Whether a script's answer for an instance may be missing.
    pub(crate) fn is_unknown(&self, instance: Uuid, script: &str) -> bool {
        self.doubts.iter().any(|(doubted, doubt)| {
            let covers_script = match doubted {
                Doubted::Node(_) => true,
                Doubted::Script(name) => name == script,
            };
            covers_script && doubt.instances.contains(&instance)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        hooks::{Captured, ExitCodes},
        model::Cluster,
        ops::examples,
    };

    fn judge(cluster: &Cluster, name: &str, outcome: ScriptOutcome, stdout: &str) -> Judgment {
        let script = ScriptResult {
            name: name.to_owned(),
            outcome,
            duration_ms: 0,
            stdout: Captured { head: stdout.as_bytes().to_vec(), ..Captured::default() },
            stderr: Captured::default(),
            notes: Vec::new(),
            same_as: None,
            origin: None,
        };
        let instance = &cluster.instances[&examples::instance_name("db1")];
        Judgment::of(PresentState { cluster, instance }, &script)
    }

    #[test]
    fn an_answer_is_judged_by_the_policy_of_its_directory() {
        let mut cluster = examples::cluster();
        let guard = "effect-create-pre.d/10-a";
        let failed = || ScriptOutcome::Failed { code: 40 };
        let denies = |text: &str| Judgment::Denies(text.to_owned());
        assert_eq!(judge(&cluster, guard, ScriptOutcome::Passed, "node1 is fine"), Judgment::Allows);
        assert_eq!(judge(&cluster, guard, failed(), "too\n\n large\n"), denies("too large"));
        assert_eq!(judge(&cluster, guard, failed(), ""), denies("exit code 40"));
        assert!(matches!(
            judge(&cluster, guard, ScriptOutcome::TimedOut { limit_ms: 0 }, ""),
            Judgment::Unknown(_)
        ));
        cluster.hooks.exit_codes = ExitCodes::Graded;
        assert_eq!(judge(&cluster, guard, failed(), "large"), Judgment::Allows);
    }

    #[test]
    fn a_placement_script_denies_by_ruling_out_a_present_node() {
        let cluster = examples::cluster();
        let place = |stdout: &str| judge(&cluster, "instance-place.d/10-a", ScriptOutcome::Passed, stdout);
        assert_eq!(place("node2 is full\n"), Judgment::Allows);
        let Judgment::Denies(text) = place("node3 is full\n") else { panic!("node3 is the secondary") };
        assert!(text.contains("node3") && text.ends_with("instance-place.d/10-a: is full"), "{text}");
    }

    #[test]
    fn links_to_one_script_give_one_denial_and_one_doubt() {
        let cluster = examples::cluster();
        let instance = &cluster.instances[&examples::instance_name("db1")];
        let mut tally = AuditTally::default();
        for directory in ["effect-create-pre.d", "effect-start-pre.d"] {
            let denies = Judgment::Denies("too large".to_owned());
            tally.add(instance, &cluster.master, &format!("{directory}/10-a"), denies);
            let unknown = Judgment::Unknown("it has timed out".to_owned());
            tally.add(instance, &cluster.master, &format!("{directory}/20-b"), unknown);
        }
        let denials = tally.take_denials();
        assert_eq!(Vec::from_iter(denials.values().map(|places| places.directories.len())), [2]);
        let doubts = Vec::from_iter(tally.doubts.iter().map(|(doubted, doubt)| doubt.text(doubted)));
        assert_eq!(doubts, ["cannot judge 20-b on node1 for 1 instance: it has timed out"]);
    }
}
