//! The remote API's tags of the cluster, groups, nodes, networks and instances.

use muster_client::ask as ask_master;
use muster_proto::v1::{ListTagsRequest, TagObject, TagsDel, TagsSet, operation::Operation};

use super::{
    ApiRequest,
    params::{Params, WHOLE_BODY},
};
use crate::answer::{Answer, Refusal};

fn object(path: &[&str]) -> Result<Option<TagObject>, Refusal> {
    let (kind, name) = match *path {
        ["2", "tags"] => ("cluster", ""),
        ["2", "groups", name, _] => ("group", name),
        ["2", "nodes", name, _] => ("node", name),
        ["2", "networks", name, _] => ("network", name),
        ["2", "instances", name, _] => ("instance", name),
        _ => return Err(Refusal::not_found()),
    };
    Ok(Some(TagObject { kind: kind.to_owned(), name: name.to_owned() }))
}

pub(super) async fn list(ask: &ApiRequest, path: &[&str]) -> Answer {
    let object = object(path)?;
    let list = |master: muster_client::Master| {
        let request = ListTagsRequest { object: object.clone(), ..ListTagsRequest::default() };
        async move { master.queries().list_tags(request).await }
    };
    Ok(ask_master(&ask.master, list).await?.tags.into_iter().map(|found| found.tag).collect())
}

pub(super) fn add(path: &[&str], params: &mut Params) -> Result<Operation, Refusal> {
    Ok(Operation::TagsSet(TagsSet { object: object(path)?, tags: named(params)? }))
}

pub(super) fn remove(path: &[&str], params: &mut Params) -> Result<Operation, Refusal> {
    Ok(Operation::TagsDel(TagsDel { object: object(path)?, tags: named(params)? }))
}

/// Takes the tags of a request. For a node, Ganeti's client sends them both in the query string and as the body.
fn named(params: &mut Params) -> Result<Vec<String>, Refusal> {
    params.alias("tags", WHOLE_BODY);
    match (params.repeated("tag")?, params.texts("tags")?.unwrap_or_default()) {
        (tags, listed) if tags.is_empty() && listed.is_empty() => {
            Err(Refusal::bad("no tags given; example: ?tag=a&tag=b"))
        }
        (tags, listed) if tags.is_empty() => Ok(listed),
        (tags, listed) if listed.is_empty() || listed == tags => Ok(tags),
        (tags, listed) => Err(Refusal::bad(format!("tags is {listed:?}; it conflicts with tag = {tags:?}"))),
    }
}
