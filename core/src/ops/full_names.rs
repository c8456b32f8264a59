//! Expansion of short names: `web` for `web.example.org`. Names are expanded before an operation becomes a job, so that
//! its locks, its record and its hooks see the full name.

use uuid::Uuid;

use super::{ImportSource, InstanceAdd, InstanceModify, Op};
use crate::{
    catalogue::Purpose,
    model::Cluster,
    names::{InstanceName, NodeName},
    ops::{BackupChoice, SnapshotRollback, TrashNeeds},
    shared_map::SharedMap,
    tags::TagObject,
};

/// A name in an operation's record that refers to an existing object.
#[derive(Debug)]
pub enum KnownName<'a> {
    Instance(&'a mut InstanceName),
    /// An instance that was exported, and may be gone since.
    Exported(&'a mut InstanceName),
    /// The nodes of a new instance, and its export or the instance that it is cloned from.
    Added(&'a mut InstanceAdd),
    /// The instance and the new secondary of a modification, and the networks of the instance's NICs.
    Modified(&'a mut InstanceModify),
    /// The instance of a rollback, and the NICs of its snapshot.
    Rollback(&'a mut SnapshotRollback),
    /// An instance, and one of its backups.
    Backup(&'a mut InstanceName, &'a mut BackupChoice, Purpose),
    Node(&'a mut NodeName),
    /// An entry of the trash, and what its restore must lock.
    Trashed(Uuid, &'a mut TrashNeeds),
    /// A node, or something else whose name stays as it is.
    MaybeNode(&'a mut String),
}

/// Expands the export of an import, which is named by an instance or by its UUID.
fn write_out_export(source: &mut ImportSource, cluster: &Cluster) {
    KnownName::Node(&mut source.node).write_out(cluster);
    if Uuid::try_parse(&source.export).is_err()
        && let Ok(mut name) = InstanceName::parse(&source.export)
    {
        KnownName::Exported(&mut name).write_out(cluster);
        source.export = name.to_string();
    }
}

impl KnownName<'_> {
    fn write_out(self, cluster: &Cluster) {
        match self {
            // A repeated removal of `shop` must not go on to `shop.example.org`.
            KnownName::Instance(name)
                if !cluster.instances.contains_key(name) && cluster.has_trashed_instance(name) => {}
            KnownName::Exported(name) if cluster.trash.values().any(|entry| entry.name == *name) => {}
            KnownName::Trashed(entry, needs) => *needs = TrashNeeds::of(cluster, entry),
            KnownName::Instance(name) => *name = name.meant(&cluster.instances).unwrap_or(name).clone(),
            KnownName::Exported(name) => {
                let exported: SharedMap<InstanceName, ()> =
                    cluster.exports.values().map(|export| (export.instance.clone(), ())).collect();
                let known = name.meant(&exported).or_else(|| name.meant(&cluster.instances));
                *name = known.unwrap_or(name).clone();
            }
            KnownName::Added(op) => {
                let nodes = op.primary.iter_mut().chain(&mut op.secondary);
                let nodes = nodes.chain(op.uploads.iter_mut().map(|it| &mut it.node));
                nodes.for_each(|node| KnownName::Node(node).write_out(cluster));
                op.source.iter_mut().for_each(|source| write_out_export(source, cluster));
                op.clone_of
                    .iter_mut()
                    .for_each(|it| KnownName::Instance(&mut it.instance).write_out(cluster));
                op.expect_exported_nics(cluster);
                op.expect_source(cluster);
            }
            KnownName::Modified(op) => {
                KnownName::Instance(&mut op.instance).write_out(cluster);
                op.secondary.iter_mut().for_each(|node| KnownName::Node(node).write_out(cluster));
                op.expect_networks(cluster);
            }
            KnownName::Rollback(op) => {
                KnownName::Instance(&mut op.instance).write_out(cluster);
                op.expect_nics(cluster);
            }
            KnownName::Backup(name, choice, purpose) => {
                KnownName::Instance(name).write_out(cluster);
                choice.node.iter_mut().for_each(|node| KnownName::Node(node).write_out(cluster));
                choice.resolve(cluster, name, purpose);
            }
            KnownName::MaybeNode(text) => {
                if let Some(node) =
                    NodeName::parse(text).ok().and_then(|it| it.meant(&cluster.nodes).cloned())
                {
                    *text = node.to_string();
                }
            }
            KnownName::Node(name) => *name = name.meant(&cluster.nodes).unwrap_or(name).clone(),
        }
    }

    /// That of something with tags.
    pub(super) fn tagged(object: &mut TagObject) -> Vec<KnownName<'_>> {
        match object {
            TagObject::Instance(name) => vec![KnownName::Instance(name)],
            TagObject::Node(name) => vec![KnownName::Node(name)],
            TagObject::Cluster | TagObject::Group(_) | TagObject::Network(_) => Vec::new(),
        }
    }
}

impl Op {
    /// Writes out the names of instances and nodes that the cluster has, and records the networks and addresses
    /// that an import or a modification must lock.
    pub fn write_out_names(&mut self, cluster: &Cluster) {
        self.known_names().into_iter().for_each(|name| name.write_out(cluster));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::{all_examples, examples::instance_name};

    /// The cluster with a domain after each name, and the operation as it is typed: in short.
    fn with_domains(cluster: &Cluster, op: &Op) -> (Cluster, Op) {
        fn long<N: Ord, V: Clone, M: FromIterator<(N, V)>>(
            known: &SharedMap<N, V>,
            parse: impl Fn(String) -> N,
            text: impl Fn(&N) -> String,
        ) -> M {
            known
                .iter()
                .map(|(name, value)| (parse(format!("{}.example.org", text(name))), value.clone()))
                .collect()
        }
        let mut cluster = cluster.clone();
        cluster.instances =
            long(&cluster.instances, |text| InstanceName::parse(&text).unwrap(), ToString::to_string);
        cluster.nodes = long(&cluster.nodes, |text| NodeName::parse(&text).unwrap(), ToString::to_string);
        cluster.exports.update(|export| {
            export.instance = InstanceName::parse(&format!("{}.example.org", export.instance)).unwrap();
        });
        (cluster, op.clone())
    }

    /// Every known name that an operation's record holds is a full one afterwards: a new operation is not forgotten.
    #[test]
    fn every_operation_has_its_names_written_out() {
        for (cluster, _, op) in all_examples() {
            let (cluster, mut typed) = with_domains(&cluster, &op);
            typed.write_out_names(&cluster);
            let record = serde_json::to_string(&typed.redacted()).unwrap();
            let nodes = cluster.nodes.keys().map(NodeName::as_str);
            for name in nodes.chain(cluster.instances.keys().map(InstanceName::as_str)) {
                let short = name.trim_end_matches(".example.org");
                // An addition's own name is a new one.
                let is_new = typed.target() == short;
                assert!(is_new || !record.contains(&format!("\"{short}\"")), "{short} in {record}");
            }
        }
    }

    #[test]
    fn a_name_is_short_for_the_only_one_that_it_begins() {
        let known = ["web", "web.a", "db.a.org", "db.b.org", "mail-1", "mail.a.org", "mailer"];
        let known: SharedMap<_, _> = known.into_iter().map(|name| (instance_name(name), ())).collect();
        for (typed, meant) in [
            ("web", Some("web")),
            ("db", None),
            ("db.a", Some("db.a.org")),
            ("mail", Some("mail.a.org")),
            ("mai", None),
            ("zzz", None),
        ] {
            let found = instance_name(typed).meant(&known).map(InstanceName::as_str).map(str::to_owned);
            assert_eq!(found.as_deref(), meant, "{typed}");
        }
    }
}
