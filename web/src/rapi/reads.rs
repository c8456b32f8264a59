//! The remote API's read-only requests.

use serde_json::{Value, json};

use super::{
    ApiRequest, cluster, groups, instances, job_filters,
    jobs::{self, Wait},
    networks, nodes,
    params::Params,
    query::{self, Query},
    tags,
};
use crate::answer::{Answer, Refusal};

const FEATURES: [&str; 4] =
    ["instance-create-reqv1", "instance-reinstall-reqv1", "node-migrate-reqv1", "node-evac-res1"];

pub(super) async fn answer(ask: &ApiRequest, path: &[&str], mut params: Params) -> Answer {
    // A read makes no job that could record a reason, and it sees only committed state without taking locks.
    params.text("reason")?;
    params.without_effect(&["lock", "dry-run"])?;
    let is_bulk = params.is_on("bulk")?;
    match path {
        ["2", "jobs", id, "wait"] => Wait::parse(id, params)?.answer(ask).await,
        ["2", "query", what] => Query::parse(what, params)?.answer(ask).await,
        ["2", "query", what, "fields"] => query::definitions(what, params),
        ["2", "instances", _, "info"] | ["2", "nodes", _, "storage"] => Err(ask.not_implemented()),
        _ => {
            params.finish()?;
            resource(ask, path, is_bulk).await
        }
    }
}

async fn resource(ask: &ApiRequest, path: &[&str], is_bulk: bool) -> Answer {
    let list = |kind, key, objects: Vec<Value>| {
        Ok(if is_bulk { objects.into() } else { links(kind, key, &objects) })
    };
    let only = |objects: Vec<Value>| objects.into_iter().next().ok_or_else(Refusal::not_found);
    match path {
        [] | ["2"] => Ok(Value::Null),
        ["version"] => Ok(json!(2)),
        ["2", "features"] => Ok(json!(FEATURES)),
        ["2", "info"] => cluster::info(ask).await,
        ["2", "os"] => cluster::oses(ask).await,
        ["2", "filters"] => list("filters", "uuid", job_filters::all(ask).await?),
        ["2", "filters", uuid] => job_filters::one(ask, uuid).await,
        ["2", "nodes"] => list("nodes", "id", nodes::all(ask, &[]).await?),
        ["2", "nodes", name] => only(nodes::all(ask, &[name]).await?),
        ["2", "nodes", name, "role"] => nodes::role(ask, name).await,
        ["2", "instances"] => list("instances", "id", instances::all(ask, &[]).await?),
        ["2", "instances", name] => only(instances::all(ask, &[name]).await?),
        ["2", "instances", name, "console"] => instances::console(ask, name).await,
        ["2", "groups"] => list("groups", "name", groups::all(ask, &[]).await?),
        ["2", "groups", name] => only(groups::all(ask, &[name]).await?),
        ["2", "networks"] => list("networks", "name", networks::all(ask, &[]).await?),
        ["2", "networks", name] => only(networks::all(ask, &[name]).await?),
        ["2", "jobs"] => list("jobs", "id", jobs::all(ask).await?),
        ["2", "jobs", id] => jobs::one(ask, id).await,
        [.., "tags"] => tags::list(ask, path).await,
        _ => Err(ask.not_implemented()),
    }
}

/// Returns the name and the URI of each object.
fn links(kind: &str, key: &str, objects: &[Value]) -> Value {
    let link = |object: &Value| {
        let name = object.get("name").or(object.get(key)).cloned().unwrap_or_default();
        let text = name.as_str().map_or_else(|| name.to_string(), str::to_owned);
        json!({ key: name, "uri": format!("/2/{kind}/{text}") })
    };
    objects.iter().map(link).collect()
}
