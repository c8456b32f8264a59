//! Form fields: rendering them, and parsing the submitted values.

use std::time::Duration;

use maud::{Markup, html};
use muster_client::{Master, ask, words::text::size};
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
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A text that must be there.
    Needed(Suggest),
    Text(Suggest),
    /// A whole number that must be there.
    Number,
    /// Values and what they are called; the first one holds where nothing is chosen.
    Choice(&'static [(&'static str, &'static str)]),
    Switch,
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
                let nodes = found?.nodes;
                let mut names: Vec<String> =
                    nodes.into_iter().flat_map(|node| node.oses).map(|os| os.name).collect();
                names.sort();
                names.dedup();
                names.into_iter().map(|name| (name, String::new())).collect()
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

    /// Whether the form says nothing without it.
    pub(crate) fn is_needed(&self) -> bool {
        match self.kind {
            Kind::Needed(_) | Kind::Number => true,
            Kind::Text(_) | Kind::Choice(_) | Kind::Switch => false,
        }
    }
}

/// What was entered.
impl PageRequest {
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
