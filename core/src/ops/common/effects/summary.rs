//! The part of a job's effects that is stored with it: the kinds, and a few lines for people.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{EffectKind, JobEffects};
use crate::hooks::{Env, GLOBAL_PREFIX};

/// The most lines of one kind. A new default can reconfigure every instance.
const LINES_PER_KIND_MAX: usize = 10;

/// It is empty in a job that has no plan yet, or that a release before 0.4.0 has prepared.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EffectSummary {
    pub kinds: BTreeSet<EffectKind>,
    pub lines: Vec<String>,
    pub changes_nothing: bool,
}

impl EffectSummary {
    pub fn is_empty(&self) -> bool {
        *self == EffectSummary::default()
    }

    /// Iterates over the prefixes of the directories that only the master runs: the global one, and those of the effects.
    pub fn master_prefixes(&self) -> impl Iterator<Item = &'static str> {
        std::iter::once(GLOBAL_PREFIX).chain(self.kinds.iter().map(|kind| kind.prefix()))
    }

    /// Returns the hook variables that describe it.
    pub(crate) fn env(&self) -> Env {
        Env::new()
            .list("EFFECTS", &Vec::from_iter(&self.kinds))
            .boolean("CHANGES_NOTHING", self.changes_nothing)
    }
}

impl JobEffects {
    pub fn summary(&self) -> EffectSummary {
        let mut lines = Vec::new();
        for same in self.list.chunk_by(|one, next| one.kind == next.kind) {
            lines.extend(same.iter().take(LINES_PER_KIND_MAX).map(|effect| effect.text.clone()));
            if same.len() > LINES_PER_KIND_MAX {
                lines.push(format!(
                    "have {} more effects of the kind {}",
                    same.len() - LINES_PER_KIND_MAX,
                    same[0].kind
                ));
            }
        }
        EffectSummary { kinds: self.kinds(), lines, changes_nothing: self.changes_nothing() }
    }
}
