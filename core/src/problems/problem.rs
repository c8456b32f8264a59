//! A problem, its events, and the part of it that a project may see.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::finding::Finding;

/// The most that an event lists, and that a record keeps for one project: the outage of a backup node can affect every instance.
pub const CONSEQUENCES_MAX: usize = 200;
/// Many projects share this number, but each keeps at least [`PROJECT_CONSEQUENCES_MIN`].
const STORED_CONSEQUENCES_MAX: usize = 1000;
const PROJECT_CONSEQUENCES_MIN: usize = 5;

/// A finding with its consequences.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// Empty until it opens.
    pub id: String,
    pub started_ms: u64,
    pub finding: Finding,
    pub consequences: Vec<Finding>,
    /// The number of consequences that are not listed.
    pub omitted: usize,
    /// The part of that number that each project has.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub omitted_in: BTreeMap<Uuid, usize>,
    pub audience: Audience,
}

/// The worst severity of a problem and all projects that it has affected. Every receiver of its start gets its end.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Audience {
    pub error: bool,
    pub projects: BTreeSet<Uuid>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProblemEvent {
    Opened,
    Worsened { before: Audience },
    Closed,
}

impl Problem {
    pub(super) fn new(finding: Finding) -> Self {
        let projects = finding.owner.iter().map(|owner| owner.project).collect();
        let audience = Audience { error: finding.error, projects };
        Problem {
            id: String::new(),
            started_ms: 0,
            finding,
            consequences: Vec::new(),
            omitted: 0,
            omitted_in: BTreeMap::new(),
            audience,
        }
    }

    pub(super) fn add(&mut self, consequence: Finding) {
        self.finding.error |= consequence.error && !self.finding.is_planned;
        self.audience.error = self.finding.error;
        self.audience.projects.extend(consequence.owner.as_ref().map(|owner| owner.project));
        self.consequences.push(consequence);
    }

    /// Drops consequences project by project, so that a large project cannot push out those of a small one.
    pub(super) fn bounded(mut self) -> Self {
        let project = |finding: &Finding| finding.owner.as_ref().map(|owner| owner.project);
        let projects = BTreeSet::from_iter(self.consequences.iter().map(project)).len();
        let limit =
            (STORED_CONSEQUENCES_MAX / projects.max(1)).clamp(PROJECT_CONSEQUENCES_MIN, CONSEQUENCES_MAX);
        let mut counts = BTreeMap::<Option<Uuid>, usize>::new();
        self.consequences.retain(|finding| {
            let count = counts.entry(project(finding)).or_default();
            *count += 1;
            *count <= limit
        });
        counts.retain(|_, count| *count > limit);
        self.omitted = counts.values().map(|count| count - limit).sum();
        self.omitted_in =
            counts.iter().filter_map(|(project, count)| Some(((*project)?, count - limit))).collect();
        self
    }

    /// Returns what concerns these projects. Of a cause outside them, only the kind and the object remain.
    pub fn reduced_to(&self, projects: &BTreeSet<Uuid>) -> Option<Self> {
        let is_own = |it: &Finding| it.owner.as_ref().is_some_and(|owner| projects.contains(&owner.project));
        if self.finding.owner.is_some() {
            return is_own(&self.finding).then(|| self.clone());
        }
        (!self.audience.projects.is_disjoint(projects)).then(|| Problem {
            id: self.id.clone(),
            started_ms: self.started_ms,
            finding: Finding { text: "affects instances of the project".to_owned(), ..self.finding.clone() },
            consequences: self.consequences.iter().filter(|it| is_own(it)).cloned().collect(),
            omitted: projects.iter().filter_map(|it| self.omitted_in.get(it)).sum(),
            omitted_in: BTreeMap::new(),
            audience: self.audience.clone(),
        })
    }
}
