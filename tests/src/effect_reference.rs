//! Generates `docs/hooks/effect-reference.md`: the directories of effects, and every operation with its possible effects.

use muster_core::{
    hooks::HookPhase,
    ops::EffectKind,
    reference::{OperationEffects, operation_effects},
};

const HEAD: &str = "# Effect reference\n\n\
    This page is generated from the operations table, and a test checks that it is current. Run that test with\n\
    `MUSTER_UPDATE_DOCS=1` to regenerate it. See [Effects](effects.md) for an introduction.\n\n\
    ## Directories\n\n\
    They run on the master in both interface versions, with the [variables](reference.md#global-pred) of the global directories.\n\n\
    | directories | run for a job that |\n|---|---|\n";
const OPERATIONS_HEAD: &str = "\n## Operations\n\n\
    The effects of a job follow from its plan, so one job may have fewer than its operation lists here.\n\n\
    | operation | command | possible effects |\n|---|---|---|\n";

pub fn effect_reference() -> String {
    let mut text = HEAD.to_owned();
    for kind in EffectKind::ALL {
        let [pre, post] = [HookPhase::Pre, HookPhase::Post].map(|phase| phase.directory(kind.prefix()));
        text += &format!("| `{pre}`, `{post}` | {} |\n", kind.meaning());
    }
    text += OPERATIONS_HEAD;
    for OperationEffects { row, kinds, submits, is_open } in operation_effects() {
        let mut effects = Vec::from_iter(kinds.iter().map(|kind| kind.as_str()));
        effects.extend(is_open.then_some("and others, by what it finds"));
        effects.extend(submits.then_some("those of the jobs that it submits"));
        let effects = if effects.is_empty() { "none".to_owned() } else { effects.join(", ") };
        let command = if row.command.is_empty() {
            String::new()
        } else {
            format!("`{}`", row.command.replace(", ", "`, `"))
        };
        text += &format!(
            "| `{}` | {command} | {effects} |
",
            row.op_id
        );
    }
    text
}
