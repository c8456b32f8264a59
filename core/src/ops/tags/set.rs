//! OP_TAGS_SET: adds tags to the cluster, a node, an instance, a group or a network.

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    locks::{LockName, Locks},
    model::Cluster,
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row,
        common::{allocation, lookup},
        examples,
    },
    tags::{TagObject, Tagged, Tags},
};

/// The operation that adds tags. Existing tags are kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TagsSet {
    pub object: TagObject,
    pub tags: Tags,
}

/// The locks of whoever changes an object's tags. Whoever writes the whole record of a node holds the node alone.
pub(crate) fn locks(object: &TagObject) -> Locks {
    match object {
        TagObject::Cluster => Locks::within_cluster().exclusive(LockName::ClusterTags),
        TagObject::Node(name) => {
            Locks::within_cluster().shared(LockName::Node(name)).exclusive(LockName::NodeTags(name))
        }
        TagObject::Instance(name) => Locks::within_cluster().exclusive(LockName::Instance(name)),
        TagObject::Group(name) => Locks::within_cluster().exclusive(LockName::Group(name)),
        TagObject::Network(name) => Locks::within_cluster().exclusive(LockName::Network(name)),
    }
}

/// The object by its record's name, and its tags.
pub(crate) fn object<'a>(cluster: &'a Cluster, object: &TagObject) -> Result<(Tagged, &'a Tags), Refusal> {
    Ok(match object {
        TagObject::Cluster => (Tagged::Cluster, &cluster.tags),
        TagObject::Node(name) => (Tagged::Node(name.clone()), &lookup::node(cluster, name)?.tags),
        TagObject::Instance(name) => (Tagged::Instance(name.clone()), &lookup::instance(cluster, name)?.tags),
        TagObject::Group(name) => {
            let group = lookup::group(cluster, name)?;
            (Tagged::Group(group.uuid), &group.tags)
        }
        TagObject::Network(name) => {
            let network = allocation::network(cluster, name)?;
            (Tagged::Network(network.uuid), &network.tags)
        }
    })
}

/// Plans a change of tags. An instance or a network is replaced whole, which advances its serial number.
pub(super) fn plan(cluster: &Cluster, tagged: &Tagged, add: Tags, remove: Tags) -> Plan {
    if let Tagged::Network(uuid) = tagged {
        let mut network = Box::new(cluster.networks[uuid].clone());
        network.tags.change(&add, &remove);
        return Plan::new().edit(Edit::NetworkPut { network });
    }
    let Tagged::Instance(name) = tagged else {
        return Plan::new().edit(Edit::TagsChange { object: tagged.clone(), add, remove });
    };
    let mut instance = Box::new(cluster.instances[name].clone());
    instance.tags.change(&add, &remove);
    Plan::new().edit(Edit::InstancePut { instance })
}

/// `node node1`, or `the cluster`.
pub(crate) fn words(object: &TagObject) -> String {
    match object {
        TagObject::Cluster => "the cluster".to_owned(),
        TagObject::Node(_) | TagObject::Instance(_) | TagObject::Group(_) | TagObject::Network(_) => {
            format!("{} {}", object.kind(), object.name())
        }
    }
}

impl Operation for TagsSet {
    const ROW: Row = Row {
        op_id: "OP_TAGS_SET",
        title: "tagging of",
        action: "add tags to",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Team(&["object", "tags"]),
        command: "gnt-instance add-tags",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Tagged;

    fn target(&self) -> String {
        self.object.name().to_owned()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        KnownName::tagged(&mut self.object)
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        locks(&self.object)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Tagged, Refusal> {
        let (tagged, before) = object(given.cluster, &self.object)?;
        if self.tags.is_empty() {
            return Err(Refusal::invalid("nothing to change: specify at least one tag".to_owned()));
        }
        match before.with(&self.tags) {
            Ok(_) => Ok(tagged),
            Err(why) => {
                Err(Refusal::invalid(format!("{} cannot have these tags: {why}", words(&self.object))))
            }
        }
    }

    fn plan(&self, given: CheckInput<'_>, tagged: &Tagged) -> Plan {
        plan(given.cluster, tagged, self.tags.clone(), Tags::default())
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let tags = examples::tags(&["prod", "site:north"]);
        let example =
            |object| (examples::networked(), examples::context(), TagsSet { object, tags: tags.clone() });
        examples::tag_objects().map(example).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tags::{TAGS_MAX, Tag};

    #[test]
    fn tagging_an_instance_advances_its_serial_number() {
        let (cluster, context) = (examples::cluster(), examples::context());
        let object = TagObject::Instance(examples::instance_name("web1"));
        let op = TagsSet { object, tags: examples::tags(&["prod"]) };
        let edits = examples::prepared(&op, &cluster, &context, &cluster.master).plan.edits;
        let [Edit::InstancePut { instance }] = &edits[..] else { panic!("{edits:?}") };
        assert_eq!((&instance.tags, instance.serial, instance.modified_ms), (&op.tags, 2, context.now_ms));
    }

    #[test]
    fn refusals() {
        let cluster = examples::networked();
        let check = |object: TagObject, tags: Tags, text: &str| {
            examples::refused(
                &TagsSet { object, tags },
                &cluster,
                &examples::context(),
                &cluster.master,
                text,
            );
        };
        let prod = || examples::tags(&["prod"]);
        check(TagObject::Cluster, Tags::default(), "nothing to change: specify at least one tag");
        check(TagObject::Node(examples::node_name("node4")), prod(), "there is no node node4; did you mean");
        check(TagObject::Instance(examples::instance_name("web2")), prod(), "there is no instance web2");
        check(TagObject::Group(examples::group_name("rack3")), prod(), "there is no group rack3");
        check(TagObject::Network(examples::network_name("lax")), prod(), "there is no network lax");
        let many = (0..=TAGS_MAX).map(|number| Tag::parse(&number.to_string()).unwrap()).collect();
        check(TagObject::Cluster, many, "the cluster cannot have these tags: it would have 4098 tags");
    }
}
