//! The effects of the calls that change neither a guest, nor data, nor the configuration, such as the renewal of a
//! certificate or a trim. Their objects are the same before and after.

use std::sync::Arc;

use super::{
    EffectKind, InstanceChange, JobEffect,
    calls::{Action, actions},
    objects::ObjectKey,
};
use crate::{
    calls::{Call, HostCall, MasterCall},
    model::Cluster,
};

pub(super) fn effects(
    old: &Cluster,
    new: &Cluster,
    calls: &[&Call],
    earlier: &[JobEffect],
) -> Vec<JobEffect> {
    let mut effects = Vec::new();
    for call in calls {
        if let [Action::Other(kind)] = actions(call)[..]
            && earlier.iter().all(|it| it.kind != kind)
        {
            effects.push(of_call(old, new, kind, call));
        }
    }
    // In any other plan, such calls only serve its effects.
    if earlier.is_empty() && effects.is_empty() {
        let changes =
            |call: &&&Call| actions(call).iter().any(|action| !matches!(action, Action::Remote(..)));
        effects.extend(
            calls.iter().filter(changes).map(|call| of_call(old, new, EffectKind::ChangeCluster, call)),
        );
    }
    effects.dedup();
    effects
}

/// Returns an effect on the instance that a call is about, or else on its node, or else on the cluster.
fn of_call(old: &Cluster, new: &Cluster, kind: EffectKind, call: &Call) -> JobEffect {
    if let Call::Node(_, inner) = call
        && let Some(uuid) = inner.describe().object
        && let Some(instance) = old.instances.values().find(|it| it.uuid == uuid)
    {
        let change = Arc::new(InstanceChange::new(Some(instance), Some(instance)));
        return JobEffect::on(&change, kind, call.text().replace(&uuid.to_string(), instance.name.as_str()));
    }
    let node = if let Call::Master(
        MasterCall::Host(HostCall::RunScripts { node, .. }) | MasterCall::CertificateRenew { node, .. },
    ) = call
    {
        Some(node)
    } else {
        call.node()
    };
    let key = node
        .filter(|name| old.nodes.contains_key(*name))
        .cloned()
        .map_or(ObjectKey::Cluster, ObjectKey::Node);
    JobEffect { object: Some(key.change(Some(old), Some(new))), ..JobEffect::new(kind, call.text()) }
}
