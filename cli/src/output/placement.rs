//! Balancing plans and capacity, as text and as JSON.

use muster_client::{balance::is_migration, fields::percent};
use muster_core::text::{counted, size, visible};
use muster_proto::v1::{BalancePlan, BalanceStep, Capacity};
use serde_json::{Value as Json, json};

use super::list::Columns;

/// The remaining violations that the text names.
const REMAINING_SHOWN: usize = 10;

fn action(step: &BalanceStep) -> &'static str {
    if is_migration(step) { "migrate" } else { "replace-disks" }
}

fn nodes(primary: &str, secondary: Option<&String>) -> String {
    secondary.map_or_else(|| primary.to_owned(), |secondary| format!("{primary}:{secondary}"))
}

/// Formats MiB as GiB, rounded up to a tenth.
fn gib(mib: u64) -> String {
    let tenths = mib.saturating_mul(10).div_ceil(1024);
    format!("{}.{}", tenths / 10, tenths % 10)
}

/// Returns the MiB that the plan's migrations send, or those of its new replicas.
fn copied_mib(plan: &BalancePlan, of_migrations: bool) -> u64 {
    plan.steps.iter().filter(|step| is_migration(step) == of_migrations).map(|step| step.copied_mib).sum()
}

pub(crate) fn plan_text(plan: &BalancePlan) -> String {
    let mut table = Columns::new(2);
    table.titles(["Step", "Instance", "Action", "From", "To", "GiB"].into_iter());
    for (number, step) in (1_u32..).zip(&plan.steps) {
        let from = nodes(&step.from_primary, step.from_secondary.as_ref());
        let to = nodes(&step.primary, step.secondary.as_ref());
        table.row(
            [
                number.to_string(),
                step.instance.clone(),
                action(step).to_owned(),
                from,
                to,
                gib(step.copied_mib),
            ]
            .into_iter(),
        );
    }
    let BalancePlan { score_before, score_after, violations_before, violations_after, .. } = plan;
    let (memory, disks) = (copied_mib(plan, true), copied_mib(plan, false));
    let mut text = if plan.steps.is_empty() {
        format!(
            "Nothing to move: no plan gains enough.\nScore: {score_before:.4}\nViolations: {violations_before}\n"
        )
    } else {
        format!(
            "{}\nSteps: {}\nTo copy: {} GiB ({} of disks, {} of memory)\nScore: {score_before:.4} -> {score_after:.4}\n\
             Violations: {violations_before} -> {violations_after}\n",
            table.render(&[true, false, false, false, false, true]),
            plan.steps.len(),
            gib(disks + memory),
            gib(disks),
            gib(memory)
        )
    };
    text.extend(
        plan.remaining.iter().take(REMAINING_SHOWN).map(|problem| format!("  {}\n", visible(problem))),
    );
    text.extend((plan.remaining.len() > REMAINING_SHOWN).then_some("  ...\n"));
    text.extend(plan.peak_load.map(|peak| {
        let (before, after) = (percent(peak.before_permille), percent(peak.after_permille));
        format!("CPU demand on the busiest node: {before}% -> {after}%\n")
    }));
    text + &notes(&plan.warnings)
}

/// Lists what qualifies the result, such as a failed placement script.
fn notes(warnings: &[String]) -> String {
    warnings.iter().map(|warning| format!("Note: {}\n", visible(warning))).collect()
}

pub(crate) fn plan_json(plan: &BalancePlan) -> Json {
    let step = |step: &BalanceStep| {
        json!({
            "instance": step.instance, "action": action(step), "from_primary": step.from_primary,
            "from_secondary": step.from_secondary, "primary": step.primary, "secondary": step.secondary,
            "copied_mib": step.copied_mib, "batch": step.batch,
        })
    };
    json!({
        "steps": Vec::from_iter(plan.steps.iter().map(step)), "copied_mib": copied_mib(plan, true) + copied_mib(plan, false),
        "score_before": plan.score_before, "score_after": plan.score_after, "violations_before": plan.violations_before,
        "violations_after": plan.violations_after, "remaining": plan.remaining, "warnings": plan.warnings,
        "peak_load_before": plan.peak_load.map(|peak| percent(peak.before_permille)),
        "peak_load_after": plan.peak_load.map(|peak| percent(peak.after_permille)),
    })
}

/// Returns one line `INSTANCE PRIMARY SECONDARY` for each step, with `-` for no secondary.
pub(crate) fn plan_file(plan: &BalancePlan) -> String {
    let line = |step: &BalanceStep| {
        format!("{} {} {}\n", step.instance, step.primary, step.secondary.as_deref().unwrap_or("-"))
    };
    plan.steps.iter().map(line).collect()
}

pub(crate) fn capacity_text(capacity: &Capacity) -> String {
    let each = capacity.size.unwrap_or_default();
    let mut text = format!(
        "Instance: {}, {} of memory, {}, {} of disk space\nCapacity: {}{}\n",
        capacity.disk_template,
        size(each.memory_mib),
        counted(each.vcpus, "vCPU"),
        size(each.disk_mib),
        if capacity.is_lower_bound { "at least " } else { "" },
        capacity.count
    );
    let mut groups = Vec::from_iter(capacity.groups.iter().filter(|_| capacity.groups.len() > 1));
    groups.sort();
    text.extend(groups.into_iter().map(|(name, count)| format!("  group {name}: {count}\n")));
    let limits = Vec::from_iter(
        capacity.limits.iter().map(|it| format!("{} on {}", it.cause, counted(it.nodes, "node"))),
    );
    text.extend((!limits.is_empty()).then(|| format!("Limited by: {}\n", limits.join(", "))));
    text.extend(
        (!capacity.explanation.is_empty()).then(|| format!("One more: {}\n", visible(&capacity.explanation))),
    );
    text + &notes(&capacity.warnings)
}

pub(crate) fn capacity_json(capacity: &Capacity) -> Json {
    let each = capacity.size.unwrap_or_default();
    let limits = capacity.limits.iter().map(|limit| json!({ "cause": limit.cause, "nodes": limit.nodes }));
    json!({
        "disk_template": capacity.disk_template, "memory_mib": each.memory_mib, "vcpus": each.vcpus, "disk_mib": each.disk_mib,
        "count": capacity.count, "groups": std::collections::BTreeMap::from_iter(&capacity.groups),
        "is_lower_bound": capacity.is_lower_bound, "limits": Vec::from_iter(limits), "explanation": capacity.explanation,
        "warnings": capacity.warnings,
    })
}
