//! The entries of `effects` in the operation file.

use serde::Serialize;

use crate::{
    model::{Cluster, Instance},
    names::InstanceName,
    ops::{
        DataLocation, EffectKind, JobEffect, ObjectChange,
        common::effects::objects::named::{ImageRef, Object, RuleObject, instance_object},
    },
    tags::Tags,
};

#[derive(Serialize)]
pub(super) struct EffectPart<'a> {
    kind: EffectKind,
    text: &'a str,
    instance: Option<&'a InstanceName>,
    before: Option<Object<'a>>,
    after: Option<Object<'a>>,
    others: Vec<OtherPart<'a>>,
    source: Option<&'a DataLocation>,
    destination: Option<&'a DataLocation>,
    opens: Vec<RuleObject<'a>>,
    object: Option<&'a ObjectChange>,
    installs: Option<&'a ImageRef>,
    widens_access: bool,
}

#[derive(Serialize)]
struct OtherPart<'a> {
    name: &'a InstanceName,
    tags: &'a Tags,
}

impl<'a> EffectPart<'a> {
    /// Describes an effect. `after` is the effective state of its instance, with the configuration after the commit.
    pub(super) fn of(
        effect: &'a JobEffect,
        old: &'a Cluster,
        after: Option<(&'a Cluster, &'a Instance)>,
    ) -> Self {
        let change = effect.instance.as_deref();
        let others = change.into_iter().flat_map(|it| &it.others);
        EffectPart {
            kind: effect.kind,
            text: &effect.text,
            instance: change.map(|it| &it.latest().name),
            before: change.and_then(|it| it.before.as_ref()).map(|it| instance_object(old, it)),
            after: after.map(|(cluster, instance)| instance_object(cluster, instance)),
            others: others.map(|(name, tags)| OtherPart { name, tags }).collect(),
            source: effect.source.as_ref(),
            destination: effect.destination.as_ref(),
            opens: effect.opens.iter().map(RuleObject::of).collect(),
            object: effect.object.as_ref(),
            installs: change.and_then(|it| it.installs.as_ref()),
            widens_access: effect.widens_access,
        }
    }
}
