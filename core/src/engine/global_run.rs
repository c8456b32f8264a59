//! The directories that the master's node runs beside an operation's own: the global one, and one for each effect.

use crate::{
    hooks::{Env, GLOBAL_PREFIX, HookPhase, HookPolicy},
    ops::EffectKind,
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GlobalRun {
    /// Selects `global-pre.d` or `global-post.d`.
    pub phase: HookPhase,
    /// Variables that differ from those of the other directory.
    pub env: Env,
    pub policy: HookPolicy,
    /// Their directories run after `global-pre.d`, or before `global-post.d`.
    pub effects: Vec<(EffectKind, HookPolicy)>,
    /// Whether the global directory itself is left out.
    pub is_effects_only: bool,
}

impl GlobalRun {
    pub(super) fn new(
        phase: HookPhase,
        policy: &HookPolicy,
        effects: impl Iterator<Item = EffectKind>,
    ) -> Self {
        let env = Env::new().set("HOOKS_PATH", GLOBAL_PREFIX).set("HOOKS_PHASE", policy.version.phase(phase));
        let effects = effects.map(|kind| (kind, policy.of(&phase.directory(kind.prefix())))).collect();
        GlobalRun {
            phase,
            env,
            policy: policy.of(&phase.directory(GLOBAL_PREFIX)),
            effects,
            is_effects_only: false,
        }
    }

    /// Iterates over its directories, each with its policy.
    pub fn directories(&self) -> impl Iterator<Item = (String, &HookPolicy)> {
        let effects = self.effects.iter().map(|(kind, policy)| (kind.prefix(), policy));
        let all = (!self.is_effects_only).then_some((GLOBAL_PREFIX, &self.policy)).into_iter().chain(effects);
        all.map(|(prefix, policy)| (self.phase.directory(prefix), policy))
    }
}
