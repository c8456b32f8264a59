//! Applies the instance policy to every instance that a job creates or changes.

use crate::ops::{CheckInput, JobEffects, Refusal};

/// Refuses the violations that an instance did not have before the job. If they are waived, it returns them as warnings.
pub(crate) fn check(
    given: CheckInput<'_>,
    effects: &JobEffects,
    is_waived: bool,
) -> Result<Vec<String>, Refusal> {
    let (cluster, context) = (given.cluster, given.context);
    let mut warnings = Vec::new();
    for change in effects.edited() {
        let Some(after) = change.effective() else { continue };
        let mut new = cluster.policy_violations(&after);
        if new.is_empty() {
            continue;
        }
        let old = change.before.as_ref().map(|before| cluster.policy_violations(before)).unwrap_or_default();
        new.retain(|violation| !old.contains(violation));
        if new.is_empty() {
            continue;
        }
        let group = cluster.group_of(&after.primary).map_or("", |group| group.name.as_str());
        let message =
            format!("{} violates the instance policy of group {group}: {}", after.name, new.join("; "));
        match (context.is_confined, is_waived || context.has_stand_ins) {
            (true, _) => return Err(Refusal::policy_violation(message)),
            (false, false) => {
                return Err(Refusal::policy_violation(format!("{message} (--ignore-ipolicy allows it)")));
            }
            (false, true) => warnings.push(message),
        }
    }
    Ok(warnings)
}
