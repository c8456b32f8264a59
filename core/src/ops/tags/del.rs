//! OP_TAGS_DEL: removes tags from the cluster, a node, an instance, a group or a network.

use serde::{Deserialize, Serialize};

use super::set;
use crate::{
    locks::Locks,
    model::Cluster,
    names::nearest,
    ops::{CheckInput, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, examples},
    tags::{Tag, TagObject, Tagged, Tags},
};

/// The operation that removes tags, each of which must exist.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TagsDel {
    pub object: TagObject,
    pub tags: Tags,
}

impl Operation for TagsDel {
    const ROW: Row = Row {
        op_id: "OP_TAGS_DEL",
        title: "removal of tags of",
        action: "remove tags from",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Team(&["object", "tags"]),
        command: "gnt-instance remove-tags",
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
        set::locks(&self.object)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Tagged, Refusal> {
        let (tagged, before) = set::object(given.cluster, &self.object)?;
        if self.tags.is_empty() {
            return Err(Refusal::invalid("nothing to change: specify at least one tag".to_owned()));
        }
        let Some(missing) = self.tags.iter().find(|tag| !before.contains(tag)) else { return Ok(tagged) };
        let near = match nearest(missing.as_str(), before.iter().map(Tag::as_str)) {
            Some(near) => format!("; did you mean {near}?"),
            None => String::new(),
        };
        Err(Refusal::not_found(format!("{} has no tag {missing}{near}", set::words(&self.object)))
            .about("tag", missing))
    }

    fn plan(&self, given: CheckInput<'_>, tagged: &Tagged) -> Plan {
        set::plan(given.cluster, tagged, Tags::default(), self.tags.clone())
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        // What every object of this example has.
        let tags = examples::tags(&["old"]);
        let example =
            |object| (examples::networked(), examples::context(), TagsDel { object, tags: tags.clone() });
        examples::tag_objects().map(example).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let cluster = examples::networked();
        let check = |object: TagObject, tags: &[&str], text: &str| {
            let op = TagsDel { object, tags: examples::tags(tags) };
            examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
        };
        check(TagObject::Cluster, &[], "nothing to change: specify at least one tag");
        check(TagObject::Cluster, &["old", "olf"], "the cluster has no tag olf; did you mean old?");
        let web = TagObject::Instance(examples::instance_name("web1"));
        check(web, &["something-else"], "instance web1 has no tag something-else");
    }
}
