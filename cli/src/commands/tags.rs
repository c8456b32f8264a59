//! The tag verbs of the cluster, nodes, instances, groups and networks.

use muster_client::{Master, answer};
use muster_core::tags::Tag;
use muster_proto::v1::{FoundTag, ListTagsRequest, TagObject, TagsDel, TagsSet, operation::Operation};

use super::{
    operation::{self, OperationBatch},
    texts,
};
use crate::{
    args::{ClusterTagsVerb, ConnectionFlags, TagArgs, TagsVerb},
    exit::Failure,
    output::{print, print_json, tags as render},
};

/// Carries out a verb on something of this kind.
pub(super) async fn run(connection: &ConnectionFlags, kind: &str, verb: TagsVerb) -> Result<(), Failure> {
    match verb {
        TagsVerb::List { name, json } => list(connection, object(kind, name), json.json).await,
        TagsVerb::Add { name, tags } => operation::carry_out(connection, add(object(kind, name), tags)).await,
        TagsVerb::Remove { name, tags } => {
            operation::carry_out(connection, remove(object(kind, name), tags)).await
        }
    }
}

/// The operation that a verb asks for; `None` for one that shows something.
pub(super) fn asked(kind: &str, verb: TagsVerb) -> Option<OperationBatch> {
    match verb {
        TagsVerb::List { .. } => None,
        TagsVerb::Add { name, tags } => Some(add(object(kind, name), tags)),
        TagsVerb::Remove { name, tags } => Some(remove(object(kind, name), tags)),
    }
}

/// Carries out a verb on the cluster's tags.
pub(super) async fn run_cluster(connection: &ConnectionFlags, verb: ClusterTagsVerb) -> Result<(), Failure> {
    match verb {
        ClusterTagsVerb::List(output) => list(connection, cluster(), output.json).await,
        ClusterTagsVerb::Search { pattern, regex, json } => {
            let regex = regex || is_regex(&pattern)?;
            let found = ask(connection, ListTagsRequest { object: None, pattern, regex }).await?;
            if json.json { print_json(&render::json(&found)) } else { print(&render::search_text(&found)) }
        }
        ClusterTagsVerb::Add(tags) => operation::carry_out(connection, add(cluster(), tags)).await,
        ClusterTagsVerb::Remove(tags) => operation::carry_out(connection, remove(cluster(), tags)).await,
    }
}

/// The operation that a verb asks for; `None` for one that shows something.
pub(super) fn asked_cluster(verb: ClusterTagsVerb) -> Option<OperationBatch> {
    match verb {
        ClusterTagsVerb::List(_) | ClusterTagsVerb::Search { .. } => None,
        ClusterTagsVerb::Add(tags) => Some(add(cluster(), tags)),
        ClusterTagsVerb::Remove(tags) => Some(remove(cluster(), tags)),
    }
}

/// Recognizes a regular expression, and refuses any other pattern that no tag can match.
fn is_regex(pattern: &str) -> Result<bool, Failure> {
    if pattern.contains(['^', '$', '\\', '[', '(', '|']) || pattern.contains(".*") || pattern.contains(".+") {
        return Ok(true);
    }
    let literal = pattern.replace(['*', '?'], "");
    if !literal.is_empty() && Tag::parse(&literal).is_err() {
        return Err(Failure::Usage(format!(
            "no tag can match '{pattern}': specify a part of a tag, a whole tag with * and ?, or --regex"
        )));
    }
    Ok(false)
}

fn cluster() -> TagObject {
    object("cluster", String::new())
}

fn object(kind: &str, name: String) -> TagObject {
    TagObject { kind: kind.to_owned(), name }
}

fn add(object: TagObject, words: TagArgs) -> OperationBatch {
    let set = TagsSet { object: Some(object), tags: texts(words.tags) };
    OperationBatch::message(Operation::TagsSet(set), words.operation)
}

fn remove(object: TagObject, words: TagArgs) -> OperationBatch {
    let del = TagsDel { object: Some(object), tags: texts(words.tags) };
    OperationBatch::message(Operation::TagsDel(del), words.operation)
}

async fn list(connection: &ConnectionFlags, object: TagObject, as_json: bool) -> Result<(), Failure> {
    let request = ListTagsRequest { object: Some(object), ..ListTagsRequest::default() };
    let found = ask(connection, request).await?;
    if as_json { print_json(&render::json(&found)) } else { print(&render::list_text(&found)) }
}

async fn ask(connection: &ConnectionFlags, request: ListTagsRequest) -> Result<Vec<FoundTag>, Failure> {
    let master = Master::connect(connection).await?;
    Ok(answer(master.queries().list_tags(request)).await?.tags)
}
