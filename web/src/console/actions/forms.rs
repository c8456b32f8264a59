//! Form fields: their definitions, their HTML, and the parsing of parameter sections.

use std::collections::HashMap;

use maud::{Html, html};
use muster_core::{
    disk_template::DiskTemplate,
    params::{BeParams, HvParams, NicParams, ParamChange, ParamDef, Params, RESET, ValueKind},
};

pub(super) use super::suggest::Suggest;
use crate::{
    answer::Refusal,
    console::{
        data::Source,
        request::PageRequest,
        ui::{capitalized, words},
    },
};

/// The values that apply where a field is left empty, by field name.
pub(super) type Placeholders = HashMap<String, String>;

/// A form field.
pub(super) struct Field {
    pub(super) name: &'static str,
    pub(super) label: &'static str,
    pub(super) hint: &'static str,
    pub(super) kind: Kind,
    pub(super) is_required: bool,
    /// Whether it needs a role on the whole cluster.
    pub(super) is_privileged: bool,
}

/// The input type of a form field.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Text,
    /// Never sent back to the browser.
    Password,
    /// Several lines.
    Lines,
    /// A longer text, which starts as the current one.
    Document,
    /// The name of an object; the browser suggests the existing ones.
    Name(Suggest),
    /// A project in which the user may create instances.
    Project,
    /// Values with their titles; the first is the default.
    Choice(&'static [(&'static str, &'static str)]),
    Switch,
    /// A value that the link to the form has set.
    Fixed,
    /// The same, for a value that means nothing to people.
    Hidden,
    /// The disk templates that the cluster has, with their titles.
    Storage(&'static [(&'static str, &'static str)]),
    /// A collapsed section with an input `NAME.PARAMETER` for each row of a parameter table, except for the named ones.
    Parameters(&'static [ParamDef], &'static [&'static str]),
    /// A collapsed section of other fields.
    Group(&'static [Field]),
    /// Fields side by side.
    Row(&'static [Field]),
}

pub(super) const fn optional(
    name: &'static str,
    label: &'static str,
    hint: &'static str,
    kind: Kind,
) -> Field {
    Field { name, label, hint, kind, is_required: false, is_privileged: false }
}

pub(super) const fn required(
    name: &'static str,
    label: &'static str,
    hint: &'static str,
    kind: Kind,
) -> Field {
    Field { name, label, hint, kind, is_required: true, is_privileged: false }
}

pub(super) const fn row(fields: &'static [Field]) -> Field {
    optional("", "", "", Kind::Row(fields))
}

const fn parameters<T: Params>(
    name: &'static str,
    label: &'static str,
    except: &'static [&'static str],
) -> Field {
    let hint = "An empty field changes nothing, and \"default\" selects the cluster's value.";
    optional(name, label, hint, Kind::Parameters(T::TABLE, except))
}

pub(super) const HYPERVISOR: Field = parameters::<HvParams>("hv", "Hypervisor parameters", &[]);
/// For a form with its own fields for the memory and the vCPUs.
pub(super) const BACKEND: Field = parameters::<BeParams>("be", "Backend parameters", &["maxmem", "vcpus"]);
pub(super) const WHOLE_BACKEND: Field = parameters::<BeParams>("be", "Backend parameters", &[]);
pub(super) const NIC: Field = parameters::<NicParams>("nic", "NIC parameters", &[]);
/// The parameters that a section shows first. The others are collapsed once more.
const COMMON_PARAMETERS: [&str; 15] = [
    "maxmem",
    "vcpus",
    "minmem",
    "protected",
    "start_priority",
    "boot_order",
    "firmware",
    "tpm",
    "windows",
    "cpu_type",
    "mode",
    "link",
    "vlan",
    "security_groups",
    "ssh_port",
];
pub(super) const SIZE_HINT: &str = "Such as 512M or 20G";
pub(super) const CONFIRM: Field = required("confirm", "Enter the instance name to confirm", "", Kind::Text);
/// Shown only if the node is marked offline.
pub(super) const FENCED: Field = optional(
    "fenced",
    "I have verified that the node is powered off",
    "If it is still running, its instances will run twice and corrupt their data.",
    Kind::Switch,
)
.privileged();
pub(super) const COPY_DISKS: Field =
    optional("copy_disks", "Copy unmirrored local disks to the new node", "", Kind::Switch);

/// Renders the suggestions that the fields refer to, each kind once.
pub(super) async fn suggestions(fields: &[Field], data: &Source) -> Result<Html, Refusal> {
    let mut kinds = Vec::new();
    for field in fields.iter().flat_map(Field::members) {
        let kind = if let Kind::Project = field.kind { Kind::Name(Suggest::Projects) } else { field.kind };
        if let Kind::Name(kind) = kind
            && !kinds.contains(&kind)
        {
            kinds.push(kind);
        }
    }
    let lists =
        futures::future::try_join_all(Vec::from_iter(kinds.iter().map(|kind| kind.names(data)))).await?;
    Ok(html! {
        @for (kind, names) in kinds.iter().zip(lists) {
            datalist id=(format!("{kind:?}")) { @for (name, remark) in names { option value=(name) { (remark) } } }
        }
    })
}

impl Field {
    pub(super) const fn privileged(self) -> Self {
        Self { is_privileged: true, ..self }
    }

    pub(super) fn members(&self) -> &[Field] {
        if let Kind::Group(fields) | Kind::Row(fields) = self.kind {
            fields
        } else {
            std::slice::from_ref(self)
        }
    }

    pub(super) fn render(&self, visit: &PageRequest, placeholders: &Placeholders) -> Html {
        if self.is_privileged && visit.roles().is_restricted() {
            return html! {};
        }
        let (name, value, placeholder) = (self.name, visit.value(self.name), placeholders.get(self.name));
        let hint = html! { @if !self.hint.is_empty() { small { (self.hint) } } };
        let labelled = |input: Html| html! { label { span { (self.label) } (input) (hint) } };
        let text = |list: Option<String>| {
            html! {
                input name=(name) value=(value) placeholder=[placeholder] required[self.is_required] list=[list]
                    autocomplete="off" autocapitalize="off" spellcheck="false";
            }
        };
        match self.kind {
            Kind::Text => labelled(text(None)),
            Kind::Password => labelled(
                html! { input type="password" name=(name) required[self.is_required] autocomplete="new-password"; },
            ),
            // The hint is about leaving it empty, which a member cannot.
            Kind::Project if visit.roles().is_restricted() => {
                let projects =
                    select(name, value, None, visit.roles().operated().map(|project| (project, project)));
                html! { label { span { (self.label) } (projects) } }
            }
            Kind::Project => labelled(text(Some(format!("{:?}", Suggest::Projects)))),
            Kind::Name(kind) => labelled(text(Some(format!("{kind:?}")))),
            Kind::Lines => labelled(html! { textarea name=(name) rows="3" spellcheck="false" { (value) } }),
            Kind::Document => {
                let text = placeholder.filter(|_| !visit.has(name)).map_or(value, String::as_str);
                labelled(html! { textarea name=(name) rows="10" { (text) } })
            }
            Kind::Choice(choices) => labelled(select(name, value, placeholder, choices.iter().copied())),
            Kind::Switch => html! {
                label .switch { input type="checkbox" name=(name) value="yes" checked[!value.is_empty()]; (self.label) } (hint)
            },
            Kind::Fixed => {
                html! { @if !value.is_empty() { (labelled(html! { input name=(name) value=(value) readonly; })) } }
            }
            Kind::Hidden => html! { input type="hidden" name=(name) value=(value); },
            Kind::Storage(all) => {
                let has = |name: &str| {
                    name.is_empty()
                        || visit
                            .data
                            .cluster
                            .disk_templates
                            .iter()
                            .any(|it| DiskTemplate::parse(it) == DiskTemplate::parse(name))
                };
                labelled(select(name, value, placeholder, all.iter().copied().filter(|(name, _)| has(name))))
            }
            Kind::Parameters(rows, except) => self.render_parameters(
                rows.iter().filter(|def| !except.contains(&def.name)),
                visit,
                placeholders,
            ),
            Kind::Row(fields) => {
                html! { div .row { @for field in fields { (field.render(visit, placeholders)) } } }
            }
            Kind::Group(fields) => html! {
                details open[fields.iter().any(|field| visit.switch(field.name))] {
                    summary { (self.label) }
                    @for field in fields { (field.render(visit, placeholders)) }
                }
            },
        }
    }

    fn render_parameters<'a>(
        &self,
        rows: impl Iterator<Item = &'a ParamDef>,
        visit: &PageRequest,
        placeholders: &Placeholders,
    ) -> Html {
        let rows =
            rows.filter(|def| !def.is_cluster_only && (def.is_for_teams || !visit.roles().is_restricted()));
        let (common, others): (Vec<&ParamDef>, Vec<&ParamDef>) =
            rows.partition(|def| COMMON_PARAMETERS.contains(&def.name));
        let name_of = |def: &ParamDef| format!("{}.{}", self.name, def.name);
        let is_used = |rows: &[&ParamDef]| rows.iter().any(|def| visit.switch(&name_of(def)));
        let input = |def: &ParamDef| {
            let name = name_of(def);
            // The reference ends with a comparison, which is for those who come from Ganeti.
            let about = def.doc.split(" Ganeti does not have").next().unwrap_or_default().replace('`', "");
            html! {
                label {
                    span { (capitalized(&words::setting(&name.replace('.', "/")))) }
                    (parameter_input(def, &name, visit.value(&name), placeholders.get(&name)))
                    small { code { (def.name) } ": " (about) }
                }
            }
        };
        let rest = html! { @for def in &others { (input(def)) } };
        html! {
            @if !common.is_empty() || !others.is_empty() {
                details open[is_used(&common) || is_used(&others)] {
                    summary { (self.label) }
                    small { (self.hint) }
                    @for def in &common { (input(def)) }
                    @if common.is_empty() || others.len() < COMMON_PARAMETERS.len() / 2 { (rest) }
                    @else { details open[is_used(&others)] { summary { "More parameters" } (rest) } }
                }
            }
        }
    }
}

/// Renders a choice. The empty option names the value that it stands for.
fn select<'a>(
    name: &str,
    value: &str,
    placeholder: Option<&String>,
    choices: impl Iterator<Item = (&'a str, &'a str)>,
) -> Html {
    html! {
        select name=(name) {
            @for (choice, title) in choices {
                option value=(choice) selected[choice == value] {
                    (title) @if let Some(meaning) = placeholder.filter(|it| choice.is_empty() && !it.is_empty()) { " (" (meaning) ")" }
                }
            }
        }
    }
}

fn parameter_input(def: &ParamDef, name: &str, value: &str, placeholder: Option<&String>) -> Html {
    let words = match def.kind {
        ValueKind::Bool => &["True", "False"],
        ValueKind::Choice(words) => words,
        ValueKind::Number | ValueKind::Size | ValueKind::Path | ValueKind::Text => {
            return html! { input name=(name) value=(value) placeholder=[placeholder] autocomplete="off" autocapitalize="off" spellcheck="false"; };
        }
    };
    select(name, value, placeholder, ["", RESET].iter().chain(words).map(|word| (*word, *word)))
}

/// Accessors of the submitted values.
impl PageRequest {
    /// Validates the parameters that were entered in a section.
    pub(super) fn parameters<T: Params>(&self, section: &Field) -> Result<HashMap<String, String>, Refusal> {
        let entered = T::TABLE
            .iter()
            .filter_map(|def| Some((def.name, self.text(&format!("{}.{}", section.name, def.name))?)));
        let change = ParamChange::<T>::from_pairs(entered).map_err(|why| Refusal::bad(why.to_string()))?;
        Ok(change.to_map().into_iter().collect())
    }

    /// Parses a field with one `NAME=VALUE` on each line.
    pub(super) fn pairs<T: FromIterator<(String, String)>>(&self, field: &str) -> Result<T, Refusal> {
        let pair = |line: &str| {
            let (name, value) =
                line.split_once('=').ok_or_else(|| Refusal::bad(format!("{line:?} is not NAME=VALUE")))?;
            Ok((name.trim().to_owned(), value.trim().to_owned()))
        };
        self.value(field).lines().filter(|line| !line.trim().is_empty()).map(pair).collect()
    }

    /// Checks the field [`CONFIRM`].
    pub(super) fn confirmed(&self, instance: &str) -> Result<(), Refusal> {
        let refusal = || Refusal::bad(format!("enter {instance} to confirm"));
        (self.value(CONFIRM.name) == instance).then_some(()).ok_or_else(refusal)
    }
}
