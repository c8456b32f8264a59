//! Describes the changes of targets for the guards.

use muster_core::{
    engine::DirectChange,
    model::Cluster,
    ops::{DataKind, DataLocation, EffectKind, JobEffect},
};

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

    /// Describes a change that leaves this target, or that removes or tests it.
    pub(crate) fn change(&self, cluster: &Cluster, name: &str, verb: Verb) -> DirectChange {
        let destination = DataLocation {
            name: Some(name.to_owned()),
            address: self.address(),
            ..DataLocation::new(DataKind::Notification)
        };
        let send = |text| JobEffect {
            destination: Some(destination),
            ..JobEffect::new(EffectKind::SendOffsite, text)
        };
        let change = |verb| JobEffect::new(EffectKind::ChangeCluster, format!("{verb} target {name}"));
        let (op_id, effects) = match verb {
            Verb::Set => {
                ("OP_NOTIFY_SET", vec![send(format!("send notifications to target {name}")), change("set")])
            }
            Verb::Remove => ("OP_NOTIFY_REMOVE", vec![change("remove")]),
            Verb::Test => {
                ("OP_NOTIFY_TEST", vec![send(format!("send a test to target {name}")), change("test")])
            }
        };
        let mut request = self.shown(cluster);
        request.extend([
            ("name".to_owned(), name.to_owned()),
            ("kind".to_owned(), self.kind.as_str().to_owned()),
        ]);
        DirectChange {
            op_id,
            target: name.to_owned(),
            request,
            reason: String::new(),
            project: None,
            effects,
        }
    }
}
