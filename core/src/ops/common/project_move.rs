//! The NICs that a project's instance may have, and the move of an instance to another project.

use crate::{
    edit::Edit,
    model::{Cluster, Instance, Nic, backup::ExportChange},
    ops::{Plan, Refusal},
    params::{NicMode, NicParams, resolve},
};

/// Returns the effective parameters of a NIC that reaches its host, or a link that no network describes.
fn unconfined(cluster: &Cluster, instance: &Instance, nic: &Nic) -> Option<NicParams> {
    let own = cluster.connected_layer(instance, nic).1;
    let params: NicParams = resolve(&[&cluster.defaults.nic, &own]);
    let is_confined = match params.mode {
        NicMode::None => true,
        NicMode::User => params.restrict,
        NicMode::Bridged | NicMode::Routed => nic.network.is_some() && own.get("mode").is_some(),
    };
    (!is_confined).then_some(params)
}

/// Leaves the NICs alone that somebody with more rights has set up.
pub(crate) fn check_nics(
    cluster: &Cluster,
    before: Option<&Instance>,
    after: &Instance,
) -> Result<(), Refusal> {
    for (index, nic) in after.nics.iter().enumerate() {
        let was = before.and_then(|it| unconfined(cluster, it, it.nics.iter().find(|old| old.id == nic.id)?));
        if unconfined(cluster, after, nic).is_some_and(|now| Some(now) != was) {
            return Err(Refusal::policy_violation(format!(
                "NIC {index} must be connected to a network of the project, or be in user mode with restrict=true"
            )));
        }
    }
    Ok(())
}

/// Takes an instance's backups along to its new project.
pub(crate) fn plan_move(mut plan: Plan, cluster: &Cluster, after: &Instance) -> Plan {
    if let Err(why) = check_nics(cluster, None, after) {
        plan.warnings.push(format!("the guest is not confined yet: {why}"));
    }
    let (owned, change) =
        (cluster.exports.values().filter(|it| it.belongs_to(after)), ExportChange::Project(after.project));
    owned.map(|it| Edit::ExportChange { export: it.uuid, change }).fold(plan, Plan::edit)
}
