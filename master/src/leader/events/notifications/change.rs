//! Describes the changes of targets for the guards.

use std::collections::BTreeMap;

use muster_core::{
    engine::DirectChange,
    model::Cluster,
    ops::{DataKind, DataLocation, EffectKind, JobEffect, ObjectChange},
};
use serde_json::json;

use super::Target;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Verb {
    Set,
    Remove,
    Test,
}

impl Target {
    /// Returns the origin of its URL, or its mail server with the port.
    fn address(&self) -> Option<String> {
        match self.url() {
            Ok(url) => Some(url.origin().ascii_serialization()),
            Err(_) => self.server().ok().map(|(host, port)| format!("{host}:{port}")),
        }
    }

    /// Returns its name, its kind and its settings, without secrets.
    fn described(&self, cluster: &Cluster, name: &str) -> BTreeMap<String, String> {
        let mut fields = self.shown(cluster);
        fields.insert("name".to_owned(), name.to_owned());
        fields.insert("kind".to_owned(), self.kind.as_str().to_owned());
        fields
    }

    /// Describes a change that leaves this target, or that removes or tests it. `stored` is the present target of that name.
    pub(crate) fn change(
        &self,
        cluster: &Cluster,
        name: &str,
        stored: Option<&Target>,
        verb: Verb,
        reason: String,
    ) -> DirectChange {
        let destination = DataLocation {
            name: Some(name.to_owned()),
            address: self.address(),
            ..DataLocation::new(DataKind::Notification)
        };
        let send = |text| JobEffect {
            destination: Some(destination),
            ..JobEffect::new(EffectKind::SendOffsite, text)
        };
        let object = ObjectChange {
            r#type: "notification_target",
            name: name.to_owned(),
            before: stored.map(|it| json!(it.described(cluster, name))),
            after: (!matches!(verb, Verb::Remove)).then(|| json!(self.described(cluster, name))),
        };
        let change = |verb| JobEffect {
            text: format!("{verb} target {name}"),
            ..JobEffect::of_object(EffectKind::ChangeCluster, object)
        };
        let (op_id, effects) = match verb {
            Verb::Set => {
                ("OP_NOTIFY_SET", vec![send(format!("send notifications to target {name}")), change("set")])
            }
            Verb::Remove => ("OP_NOTIFY_REMOVE", vec![change("remove")]),
            Verb::Test => {
                ("OP_NOTIFY_TEST", vec![send(format!("send a test to target {name}")), change("test")])
            }
        };
        let request = self.described(cluster, name);
        DirectChange { op_id, target: name.to_owned(), request, reason, project: None, effects }
    }
}
