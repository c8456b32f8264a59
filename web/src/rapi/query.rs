//! The remote API's queries: any of Ganeti's fields for each kind of object, in any order.

use muster_client::{
    fields,
    filter::{self, Filter, FilterError, Unit},
};
use muster_proto::v1::ListExportsRequest;
use serde_json::{Value, json};

use super::{
    ApiRequest, ganeti_fields, groups, instances, job_filters, jobs, networks, nodes, params::Params,
};
use crate::answer::{Answer, Refusal};

/// More than any kind of object has; each costs memory for each object.
const FIELDS_MAX: usize = 1000;
/// Fields that hold names of instances or nodes, besides the `name` of those.
const HOST_FIELDS: [&str; 8] =
    ["pnode", "snodes", "pinst_list", "sinst_list", "inst_list", "node_list", "node", "export"];

/// What a value is worth.
const NORMAL: u8 = 0;
const UNKNOWN_FIELD: u8 = 1;
const NO_DATA: u8 = 2;

/// Returns the fields that can be queried: Ganeti's, and for instances Muster's own too.
fn names(what: &str) -> Result<Vec<String>, Refusal> {
    match what {
        "instance" => Ok(fields::instance_fields().iter().map(|field| field.name.clone()).collect()),
        _ => ganeti_fields::of(what),
    }
}

fn definition(name: &str, known: &[String]) -> Value {
    let kind = if known.iter().any(|known| known == name) { "other" } else { "unknown" };
    json!({ "name": name, "title": name.replace(char::is_whitespace, "_"), "kind": kind, "doc": name })
}

/// Takes the list of wanted fields.
pub(super) fn take_fields(params: &mut Params) -> Result<Option<Vec<String>>, Refusal> {
    let fields = params.texts("fields")?;
    match fields.as_ref().map_or(0, Vec::len) {
        0..=FIELDS_MAX => Ok(fields),
        count => Err(Refusal::bad(format!("too many fields: {count}; the limit is {FIELDS_MAX}"))),
    }
}

pub(super) fn definitions(what: &str, mut params: Params) -> Answer {
    let known = names(what)?;
    // Clients compare the full list with Ganeti's, so Muster's own fields are described only on request.
    let wanted = take_fields(&mut params)?.map_or_else(|| ganeti_fields::of(what), Ok)?;
    params.finish()?;
    Ok(json!({ "fields": wanted.iter().map(|name| definition(name, &known)).collect::<Vec<_>>() }))
}

/// A request for fields of the objects that pass a filter.
pub(super) struct Query<'a> {
    what: &'a str,
    known: Vec<String>,
    wanted: Vec<String>,
    filter: Option<Filter>,
}

impl<'a> Query<'a> {
    pub(super) fn parse(what: &'a str, mut params: Params) -> Result<Self, Refusal> {
        let known = names(what)?;
        let wanted = take_fields(&mut params)?
            .ok_or_else(|| Refusal::bad("fields is missing; example: ?fields=name,status"))?;
        params.without_effect(&["use_locking"])?;
        params.alias("filter", "qfilter");
        // In the query string the list form is text too.
        let decoded = |filter: &Value| match filter.as_str().filter(|text| text.starts_with('[')) {
            Some(list) => serde_json::from_str(list).ok(),
            None => Some(filter.clone()),
        };
        let filter = params.parsed("filter", "it is not valid JSON", decoded)?;
        let filter =
            filter.map(|filter| filter.as_str().map_or_else(|| Filter::from_json(&filter), Filter::parse));
        params.finish()?;
        Ok(Self { what, known, wanted, filter: filter.transpose().map_err(bad_filter)? })
    }

    pub(super) async fn answer(self, ask: &ApiRequest) -> Answer {
        let objects = match self.what {
            "instance" => {
                let filtered = self.filter.iter().flat_map(Filter::fields);
                let names: Vec<&str> = self.wanted.iter().map(String::as_str).chain(filtered).collect();
                instances::for_queries(ask, &names).await?
            }
            "node" => nodes::all(ask, &[]).await?,
            "group" => groups::all(ask, &[]).await?,
            "network" => networks::all(ask, &[]).await?,
            "job" => jobs::all(ask).await?,
            "filter" => job_filters::all(ask).await?,
            "export" => exports(ask).await?,
            _ => Vec::new(),
        };
        self.check_filter_fields(objects.first())?;
        let mut rows = Vec::new();
        for object in &objects {
            let field = |name: &str| self.comparable(object, name);
            if self.filter.as_ref().map_or(Ok(true), |filter| filter.matches(&field)).map_err(bad_filter)? {
                rows.push(self.wanted.iter().map(|name| cell(object, name, &self.known)).collect::<Value>());
            }
        }
        let fields: Value = self.wanted.iter().map(|name| definition(name, &self.known)).collect();
        Ok(json!({ "fields": fields, "data": rows }))
    }

    /// Refuses a filter on a field that Muster never fills: its result would say nothing about the objects.
    fn check_filter_fields(&self, sample: Option<&Value>) -> Result<(), Refusal> {
        let is_filled = |name: &&str| match sample {
            Some(object) => field(object, name).is_some(),
            None => self.known.iter().any(|known| known == name),
        };
        match self.filter.iter().flat_map(Filter::fields).find(|name| !is_filled(name)) {
            Some(name) => Err(Refusal::bad(format!(
                "filter uses {name:?}; Muster has no such field for resource {}",
                self.what
            ))),
            None => Ok(()),
        }
    }

    fn comparable(&self, object: &Value, name: &str) -> filter::Value {
        let value = field(object, name).unwrap_or(&Value::Null);
        if let (true, Some(seconds), Some(micros)) =
            (name.ends_with("_ts"), value[0].as_f64(), value[1].as_f64())
        {
            let seconds = seconds + micros / 1e6;
            return filter::Value::Number(seconds, seconds.to_string(), Unit::NONE);
        }
        let is_host =
            HOST_FIELDS.contains(&name) || name == "name" && matches!(self.what, "instance" | "node");
        match filter::Value::from(value) {
            value if is_host => value.into_host_names(),
            value if name == "disk_template" => value.into_keyword(),
            value => value,
        }
    }
}

fn bad_filter(error: FilterError) -> Refusal {
    Refusal::bad(format!("filter (qfilter): {error}"))
}

async fn exports(ask: &ApiRequest) -> Result<Vec<Value>, Refusal> {
    let exports = muster_client::lists::exports(&ask.master, ListExportsRequest::default()).await?;
    Ok(exports.into_iter().map(|export| json!({ "export": export.instance, "node": export.node })).collect())
}

/// Looks up a field: null where this object has no value, `None` where Muster fills it for no object.
fn field<'a>(object: &'a Value, name: &str) -> Option<&'a Value> {
    match name.strip_prefix("ndp/") {
        Some(key) => object.get("ndparams")?.get(key),
        None => object.get(name),
    }
}

fn cell(object: &Value, name: &str, known: &[String]) -> Value {
    if !known.iter().any(|known| known == name) {
        return json!([UNKNOWN_FIELD, null]);
    }
    let value = field(object, name).filter(|value| !value.is_null());
    value.map_or_else(|| json!([NO_DATA, null]), |value| json!([NORMAL, value]))
}
