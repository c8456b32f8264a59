//! Form fields: rendering them, and parsing the submitted values.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use maud::{Markup, html};
use muster_client::{Master, ask, words::text::size};
use muster_core::params::{ParamChange, ParamDef, Params, RESET, ValueKind};
use muster_proto::v1::{ListNetworksRequest, ListNodeOsesRequest};
use tokio::time::timeout;

use super::request::PageRequest;
use crate::answer::Refusal;

/// Nodes have so long to tell of their OS definitions.
const OSES_LIMIT: Duration = Duration::from_secs(1);

/// A form field.
pub(crate) struct Field {
    pub(crate) name: &'static str,
    pub(crate) label: &'static str,
    /// What happens where nothing is entered, or what is possible.
    pub(crate) hint: &'static str,
    pub(crate) kind: Kind,
}

/// The input type of a form field.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Kind {
    /// A text that must be there.
    Needed(Suggest),
    Text(Suggest),
    /// A whole number that must be there.
    Number,
    /// Values and what they are called; the first one holds where nothing is chosen.
    Choice(&'static [(&'static str, &'static str)]),
    Switch,
    /// A collapsed section with an input `NAME.PARAMETER` for each row of a parameter table.
    Parameters(&'static [ParamDef]),
}

/// The kind of object that a text field names; the browser suggests the existing ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Suggest {
    Nothing,
    Nodes,
    Oses,
    Networks,
}

impl Suggest {
    /// Names, and what helps to choose.
    async fn names(self, visit: &PageRequest) -> Result<Vec<(String, String)>, Refusal> {
        Ok(match self {
            Suggest::Nothing => Vec::new(),
            Suggest::Nodes => {
                let nodes = visit.nodes(&[]).await?.into_iter().filter(|node| !node.offline && !node.drained);
                let free = |node: &muster_proto::v1::NodeInfo| {
                    let free = node.state.as_ref().map(|state| size(state.memory_free_mib));
                    free.map(|free| format!("{free} of memory free")).unwrap_or_default()
                };
                nodes.map(|node| (node.name.clone(), free(&node))).collect()
            }
            Suggest::Oses => {
                let list = |master: Master| async move {
                    master.queries().list_node_oses(ListNodeOsesRequest::default()).await
                };
                // They are only proposals: a node that does not answer keeps nobody waiting.
                let Ok(found) = timeout(OSES_LIMIT, ask(&visit.master, list)).await else {
                    return Ok(Vec::new());
                };
                let found = found?;
                let definitions = found.nodes.into_iter().flat_map(|node| node.oses);
                let definitions =
                    definitions.filter(|os| os.problem.is_none()).map(|os| (os.name, String::new()));
                let images = found.images.into_iter().map(|image| (image.name, "image".to_owned()));
                definitions.chain(images).collect::<BTreeMap<_, _>>().into_iter().collect()
            }
            Suggest::Networks => {
                let list = |master: Master| async move {
                    master.queries().list_networks(ListNetworksRequest::default()).await
                };
                let networks = ask(&visit.master, list).await?.networks;
                networks.into_iter().map(|network| (network.name, network.subnet)).collect()
            }
        })
    }
}

impl Field {
    pub(crate) async fn render(&self, visit: &PageRequest) -> Result<Markup, Refusal> {
        let (name, value) = (self.name, visit.value(self.name));
        let input = match self.kind {
            Kind::Parameters(rows) => return Ok(self.render_parameters(rows, visit)),
            Kind::Switch => {
                return Ok(html! {
                    label .switch { input type="checkbox" name=(name) value="yes" checked[!value.is_empty()]; (self.label) }
                    @if !self.hint.is_empty() { small { (self.hint) } }
                });
            }
            Kind::Needed(known) | Kind::Text(known) => {
                let names = known.names(visit).await?;
                let (list, needed) = (format!("known-{name}"), matches!(self.kind, Kind::Needed(_)));
                html! {
                    input name=(name) value=(value) required[needed] list=[(!names.is_empty()).then_some(&list)] autocomplete="off"
                        autocapitalize="off" spellcheck="false";
                    @if !names.is_empty() {
                        datalist id=(list) { @for (name, remark) in names { option value=(name) { (remark) } } }
                    }
                }
            }
            Kind::Number => {
                html! { input name=(name) value=(value) type="number" min="0" required inputmode="numeric"; }
            }
            Kind::Choice(choices) => html! {
                select name=(name) {
                    @for (choice, title) in choices { option value=(choice) selected[*choice == value] { (title) } }
                }
            },
        };
        Ok(html! {
            label { (self.label) (input) @if !self.hint.is_empty() { small { (self.hint) } } }
        })
    }

    fn render_parameters(&self, rows: &[ParamDef], visit: &PageRequest) -> Markup {
        let inputs = rows
            .iter()
            .filter(|def| !def.is_cluster_only)
            .map(|def| (def, format!("{}.{}", self.name, def.name)));
        let inputs: Vec<_> = inputs.collect();
        html! {
            details open[inputs.iter().any(|(_, name)| !visit.value(name).is_empty())] {
                summary { (self.label) }
                small { (self.hint) }
                @for (def, name) in &inputs {
                    label { (def.name) (parameter_input(def, name, visit.value(name))) small { (def.doc.replace('`', "")) } }
                }
            }
        }
    }

    /// Whether the form says nothing without it.
    pub(crate) fn is_needed(&self) -> bool {
        match self.kind {
            Kind::Needed(_) | Kind::Number => true,
            Kind::Text(_) | Kind::Choice(_) | Kind::Switch | Kind::Parameters(_) => false,
        }
    }
}

fn parameter_input(def: &ParamDef, name: &str, value: &str) -> Markup {
    let words = match def.kind {
        ValueKind::Bool => &["True", "False"],
        ValueKind::Choice(words) => words,
        ValueKind::Number | ValueKind::Size | ValueKind::Path | ValueKind::Text => {
            return html! { input name=(name) value=(value) autocomplete="off" autocapitalize="off" spellcheck="false"; };
        }
    };
    html! {
        select name=(name) {
            @for word in ["", RESET].iter().chain(words) { option value=(word) selected[*word == value] { (word) } }
        }
    }
}

/// Accessors of the submitted values.
impl PageRequest {
    /// Validates the parameters that were entered in a section.
    pub(crate) fn parameters<T: Params>(&self, section: &Field) -> Result<HashMap<String, String>, Refusal> {
        let entered = T::TABLE
            .iter()
            .filter_map(|def| Some((def.name, self.text(&format!("{}.{}", section.name, def.name))?)));
        let change = ParamChange::<T>::from_pairs(entered).map_err(|why| Refusal::bad(why.to_string()))?;
        Ok(change.to_map().into_iter().collect())
    }

    pub(crate) fn text(&self, name: &str) -> Option<String> {
        Some(self.value(name).to_owned()).filter(|value| !value.is_empty())
    }

    pub(crate) fn switch(&self, name: &str) -> bool {
        !self.value(name).is_empty()
    }

    /// A number, if there is one.
    pub(crate) fn number<N: std::str::FromStr>(&self, name: &str) -> Result<Option<N>, Refusal> {
        let value = self.value(name);
        if value.is_empty() {
            return Ok(None);
        }
        let wrong = |_| Refusal::bad(format!("{name} is {value:?}; it must be a whole number"));
        value.parse().map(Some).map_err(wrong)
    }
}
