//! Output for OS definitions and uploaded images: one row for each, or one for each and node.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::names::OsName;
use muster_proto::v1::{ImageContent, ListNodeOsesResponse, NodeOses, OsImage, OsInfo};
use serde_json::{Value as Json, json};

use super::{
    fields::{Field, Value, field, whole_object, whole_text},
    text::visible_line,
};

/// The fields of `gnt-os list` without `-o`.
pub(crate) const DEFAULT: &[&str] = &["name", "status", "kind", "nodes"];

/// All fields of a definition.
pub(crate) const FIELDS: &[Field<Definition>] = &[
    field("name", "Name", |os: &Definition| Value::text(&os.name)),
    field("status", "Status", |os: &Definition| Value::text(os.status())),
    field("valid", "Valid", |os: &Definition| Value::Bool(os.status() == "valid")),
    field("kind", "Kind", |os: &Definition| Value::text(&os.kind)),
    field("nodes", "Nodes", |os: &Definition| Value::List(os.nodes(State::is_usable))).host_names(),
    field("broken_on", "Broken", |os: &Definition| {
        Value::List(os.nodes(|state| matches!(state, State::Broken)))
    }),
    field("missing_on", "Missing", |os: &Definition| {
        Value::List(os.nodes(|state| matches!(state, State::Missing)))
    }),
    field("not_reached", "NotReached", |os: &Definition| {
        Value::List(os.nodes(|state| matches!(state, State::NotReached)))
    }),
    field("variants", "Variants", |os: &Definition| Value::List(os.variants.clone())),
    field("parameters", "Parameters", |os: &Definition| parameters(&os.parameters)),
    field("format", "Format", |os: &Definition| os.of_image(|content| Value::text(&content.format))),
    field("file_size", "FileSize", |os: &Definition| os.of_image(|content| size(content.file_bytes))),
    field("disk_size", "DiskSize", |os: &Definition| os.of_image(|content| size(content.virtual_bytes))),
    field("sha256", "SHA256", |os: &Definition| os.of_image(|content| Value::text(&content.sha256))),
    field("stored_on", "StoredOn", |os: &Definition| {
        os.of_image(|_| Value::List(os.nodes(|state| state == State::Valid)))
    })
    .host_names(),
];

/// The number of fields at the end of [`FIELDS`] that only uploaded images have.
const IMAGE_FIELDS: usize = 5;
/// The kind of an uploaded image. `image` is that of an `os.toml`.
const UPLOAD: &str = "upload";

fn size(bytes: u64) -> Value {
    Value::Size(bytes.div_ceil(1024 * 1024))
}

/// The fields of `gnt-os diagnose` without `-o`.
pub(crate) const PLACE_DEFAULT: &[&str] = &["name", "node", "state", "kind", "path", "detail"];

/// All fields of a definition on a node.
pub(crate) const PLACE_FIELDS: &[Field<NodeDefinition>] = &[
    field("name", "Name", |place: &NodeDefinition| Value::text(&place.name)),
    field("node", "Node", |place: &NodeDefinition| Value::text(&place.node)).host_names(),
    field("state", "State", |place: &NodeDefinition| Value::text(place.state.word())),
    field("valid", "Valid", |place: &NodeDefinition| match place.state {
        State::Valid | State::OnDemand => Value::Bool(true),
        State::Broken | State::Missing => Value::Bool(false),
        State::NotReached => Value::Unknown,
    }),
    field("kind", "Kind", |place: &NodeDefinition| Value::text(&place.kind)),
    field("path", "Path", |place: &NodeDefinition| Value::text(&place.path)),
    field("detail", "Detail", |place: &NodeDefinition| match place.state {
        State::Valid => features(place),
        State::OnDemand | State::Broken | State::Missing | State::NotReached => detail(&place.detail),
    }),
    field("variants", "Variants", |place: &NodeDefinition| Value::List(place.variants.clone())),
    field("parameters", "Parameters", |place: &NodeDefinition| parameters(&place.parameters)),
    field("api_versions", "ApiVersions", |place: &NodeDefinition| {
        Value::Structured(json!(place.api_versions))
    }),
];

/// Shows the names of parameters. JSON has their descriptions too.
fn parameters(described: &BTreeMap<String, String>) -> Value {
    let names = described.keys().cloned().collect::<Vec<_>>().join(",");
    Value::Parts(if names.is_empty() { "-".to_owned() } else { names }, json!(described))
}

/// Summarises a valid definition for a table cell. JSON has fields for these.
fn features(place: &NodeDefinition) -> Value {
    let lists =
        [("variants", place.variants.clone()), ("parameters", place.parameters.keys().cloned().collect())];
    let lists = lists.iter().filter(|(_, names)| !names.is_empty());
    let parts: Vec<String> = lists.map(|(title, names)| format!("{title}: {}", names.join(", "))).collect();
    if parts.is_empty() { Value::Absent } else { Value::Parts(parts.join("; "), Json::Null) }
}

/// Joins the lines of a program's output for a table cell, which would otherwise show `\n`. JSON keeps the original.
fn detail(text: &str) -> Value {
    if text.contains('\n') { Value::Parts(one_line(text), json!(text)) } else { Value::text(text) }
}

fn one_line(text: &str) -> String {
    text.lines().map(str::trim).filter(|line| !line.is_empty()).collect::<Vec<_>>().join("; ")
}

/// What a node has under a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Valid,
    /// An uploaded image that the node fetches when it first needs it.
    OnDemand,
    Broken,
    Missing,
    NotReached,
}

impl State {
    fn is_usable(self) -> bool {
        matches!(self, State::Valid | State::OnDemand)
    }

    fn word(self) -> &'static str {
        match self {
            State::Valid => "valid",
            State::OnDemand => "on demand",
            State::Broken => "broken",
            State::Missing => "missing",
            State::NotReached => "not reached",
        }
    }
}

/// An OS definition on one node.
#[derive(Debug, Clone)]
pub(crate) struct NodeDefinition {
    name: String,
    node: String,
    state: State,
    kind: String,
    path: String,
    detail: String,
    variants: Vec<String>,
    /// Descriptions by name.
    parameters: BTreeMap<String, String>,
    api_versions: Vec<u32>,
}

/// An OS definition across all nodes.
#[derive(Debug, Clone)]
pub(crate) struct Definition {
    pub(crate) name: String,
    kind: String,
    /// The variants that every node with a valid definition has.
    variants: Vec<String>,
    /// The parameters that all those nodes have.
    parameters: BTreeMap<String, String>,
    /// The file of an uploaded image.
    image: Option<ImageContent>,
    /// A row for each node.
    pub(crate) places: Vec<NodeDefinition>,
}

impl Definition {
    fn of_image(&self, value: impl FnOnce(&ImageContent) -> Value) -> Value {
        self.image.as_ref().map_or(Value::Absent, value)
    }

    /// Returns a row named `NAME+VARIANT` for each variant, or itself if it has none.
    pub(crate) fn by_variant(&self) -> Vec<Definition> {
        let row = |variant| Definition { name: format!("{}+{variant}", self.name), ..self.clone() };
        if self.variants.is_empty() { vec![self.clone()] } else { self.variants.iter().map(row).collect() }
    }

    /// Whether a name is that of the definition or of one of its variants.
    pub(crate) fn is_named(&self, name: &OsName) -> bool {
        let has = |variant: &str| self.variants.iter().any(|known| known == variant);
        self.name == name.base().as_str() && name.variant().is_none_or(has)
    }

    /// `valid` where it can be used on every node that was reached, `partial` on some, `broken` on none.
    fn status(&self) -> &'static str {
        let any = |wanted: State| self.places.iter().any(|place| place.state == wanted);
        match (any(State::Valid), any(State::Broken) || any(State::Missing)) {
            (true, false) => "valid",
            (true, true) => "partial",
            (false, _) => "broken",
        }
    }

    fn nodes(&self, wanted: fn(State) -> bool) -> Vec<String> {
        self.places.iter().filter(|place| wanted(place.state)).map(|place| place.node.clone()).collect()
    }
}

/// Returns the definitions and images by name. An image hides a definition of the same name, as it does for `-o`.
pub(crate) fn all(listed: &ListNodeOsesResponse) -> Vec<Definition> {
    let mut rows = definitions(&listed.nodes);
    rows.retain(|os| !listed.images.iter().any(|image| image.name == os.name));
    rows.extend(listed.images.iter().map(|image| uploaded(image, &listed.nodes)));
    rows.sort_by(|one, other| one.name.cmp(&other.name));
    rows
}

fn uploaded(image: &OsImage, nodes: &[NodeOses]) -> Definition {
    let has = |node: &NodeOses| node.image_uuids.contains(&image.uuid);
    let is_available = nodes.iter().any(has);
    let on = |node: &NodeOses| {
        let (state, detail) = match &node.not_reached {
            Some(why) => (State::NotReached, why.as_str()),
            None if has(node) => (State::Valid, ""),
            None if is_available => (State::OnDemand, "fetched at its first use"),
            None => (State::Missing, "no reachable node has the image"),
        };
        let path = if has(node) { format!("images/{}", image.uuid) } else { String::new() };
        NodeDefinition { kind: UPLOAD.to_owned(), path, ..bare(&image.name, node, state, detail) }
    };
    Definition {
        name: image.name.clone(),
        kind: UPLOAD.to_owned(),
        variants: Vec::new(),
        parameters: BTreeMap::new(),
        image: Some(image.content.clone().unwrap_or_default()),
        places: nodes.iter().map(on).collect(),
    }
}

/// What the nodes say, by definition.
fn definitions(nodes: &[NodeOses]) -> Vec<Definition> {
    let names: BTreeSet<&str> = nodes.iter().flat_map(|node| &node.oses).map(|os| os.name.as_str()).collect();
    names.into_iter().map(|name| definition(name, nodes)).collect()
}

fn definition(name: &str, nodes: &[NodeOses]) -> Definition {
    let places: Vec<NodeDefinition> = nodes.iter().map(|node| place(name, node)).collect();
    let mut kinds: Vec<String> = Vec::new();
    for place in places.iter().filter(|place| !place.kind.is_empty()) {
        if !kinds.contains(&place.kind) {
            kinds.push(place.kind.clone());
        }
    }
    let mut valid = places.iter().filter(|place| place.state == State::Valid);
    let (mut variants, mut parameters) =
        valid.next().map(|first| (first.variants.clone(), first.parameters.clone())).unwrap_or_default();
    for place in valid {
        variants.retain(|variant| place.variants.contains(variant));
        parameters.retain(|name, _| place.parameters.contains_key(name));
    }
    Definition { name: name.to_owned(), kind: kinds.join(","), variants, parameters, image: None, places }
}

fn bare(name: &str, node: &NodeOses, state: State, detail: &str) -> NodeDefinition {
    NodeDefinition {
        name: name.to_owned(),
        node: node.node.clone(),
        state,
        kind: String::new(),
        path: String::new(),
        detail: detail.to_owned(),
        variants: Vec::new(),
        parameters: BTreeMap::new(),
        api_versions: Vec::new(),
    }
}

fn place(name: &str, node: &NodeOses) -> NodeDefinition {
    let nothing = |state, detail: &str| bare(name, node, state, detail);
    match (&node.not_reached, node.oses.iter().find(|os| os.name == name)) {
        (Some(why), _) => nothing(State::NotReached, why),
        (None, None) => nothing(State::Missing, ""),
        (None, Some(OsInfo { path, kind, problem, variants, parameters, api_versions, .. })) => {
            NodeDefinition {
                kind: kind.clone(),
                path: path.clone(),
                variants: variants.clone(),
                parameters: parameters.clone().into_iter().collect(),
                api_versions: api_versions.clone(),
                ..match problem {
                    Some(why) => nothing(State::Broken, why),
                    None => nothing(State::Valid, ""),
                }
            }
        }
    }
}

/// Everything of a definition as JSON.
pub(crate) fn os_json(os: &Definition) -> Json {
    let mut object = whole_object(FIELDS, os);
    let places = os.places.iter().map(|place| {
        let mut place = whole_object(PLACE_FIELDS, place);
        place.remove("name");
        Json::Object(place)
    });
    object.insert("places".to_owned(), json!(places.collect::<Vec<_>>()));
    Json::Object(object)
}

/// Everything of a definition for people.
pub(crate) fn os_text(os: &Definition) -> String {
    let fields = if os.image.is_some() { FIELDS } else { &FIELDS[..FIELDS.len() - IMAGE_FIELDS] };
    let mut text = format!("OS {}\n{}", visible_line(&os.name), whole_text(fields, os));
    for (name, description) in &os.parameters {
        text += &format!("  parameter {}: {}\n", visible_line(name), visible_line(description));
    }
    for place in &os.places {
        let parts = [&place.path, &place.detail].into_iter().filter(|part| !part.is_empty());
        let more: String = parts.map(|part| format!(", {}", visible_line(&one_line(part)))).collect();
        text += &format!("  on {}: {}{more}\n", visible_line(&place.node), place.state.word());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{args::ListFlags, output::fields::select};

    fn nodes() -> Vec<NodeOses> {
        let os = |name: &str, problem: Option<&str>| OsInfo {
            name: name.to_owned(),
            path: format!("/srv/os/{name}"),
            kind: "scripts".to_owned(),
            problem: problem.map(str::to_owned),
            ..OsInfo::default()
        };
        let node = |node: &str, oses: Vec<OsInfo>, why: Option<&str>| NodeOses {
            node: node.to_owned(),
            oses,
            not_reached: why.map(str::to_owned),
            image_uuids: Default::default(),
        };
        vec![
            node(
                "node1",
                vec![os("bad", Some("create is missing")), os("deb", None), os("half", None)],
                None,
            ),
            node("node2", vec![os("deb", None)], None),
            node("node3", Vec::new(), Some("connection refused")),
        ]
    }

    #[test]
    fn multi_line_details_are_joined_in_text_only() {
        let value = detail("no image\n\n  see README\n");
        assert_eq!(value.for_scripts(), "no image; see README");
        assert_eq!(value.json(), json!("no image\n\n  see README\n"));
    }

    #[test]
    fn a_definition_is_valid_where_every_node_that_answers_has_it() {
        let text =
            select(FIELDS, DEFAULT, &ListFlags::default()).unwrap().render(&definitions(&nodes())).unwrap();
        let expected = "\
Name Status  Kind    Nodes
bad  broken  scripts -
deb  valid   scripts node1,node2
half partial scripts node1
";
        assert_eq!(text, expected);
    }

    #[test]
    fn only_variants_that_all_nodes_have_are_listed() {
        let mut nodes = nodes();
        nodes[0].oses[1].variants = vec!["trixie".into(), "sid".into()];
        nodes[1].oses[0].variants = vec!["trixie".into()];
        let rows: Vec<Definition> = definitions(&nodes).iter().flat_map(Definition::by_variant).collect();
        assert_eq!(
            rows.iter().map(|row| row.name.as_str()).collect::<Vec<_>>(),
            ["bad", "deb+trixie", "half"]
        );
        assert_eq!(features(&rows[1].places[0]).for_scripts(), "variants: trixie, sid");
    }

    #[test]
    fn each_place_is_told() {
        let places: Vec<NodeDefinition> =
            definitions(&nodes()).into_iter().flat_map(|os| os.places).take(4).collect();
        let text =
            select(PLACE_FIELDS, PLACE_DEFAULT, &ListFlags::default()).unwrap().render(&places).unwrap();
        let expected = "\
Name Node  State       Kind    Path        Detail
bad  node1 broken      scripts /srv/os/bad create is missing
bad  node2 missing     -       -           -
bad  node3 not reached -       -           connection refused
deb  node1 valid       scripts /srv/os/deb -
";
        assert_eq!(text, expected);
        let definitions = definitions(&nodes());
        let value = os_json(&definitions[0]);
        assert_eq!((&value["valid"], &value["broken_on"]), (&json!(false), &json!(["node1"])));
        assert_eq!(value["places"][2]["valid"], Json::Null);
        let text = os_text(&definitions[0]);
        assert!(text.ends_with(
            "  on node1: broken, /srv/os/bad, create is missing\n  on node2: missing\n  on node3: not reached, connection refused\n"
        ), "{text}");
    }
}
