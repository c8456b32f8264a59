//! The page of an action: its form, its preview and its confirmation, for one object or a selection of instances.

use std::collections::BTreeSet;

use maud::{Html, html};
use muster_proto::v1::{InstanceWhileStopped, operation::Operation};

use super::{
    access,
    action::{Action, Scope},
    backups, creation, devices, explain, firewall,
    forms::{Field, Kind, Placeholders, optional, suggestions},
    guest_setup, instances, networks, nodes, projects, remotes, schedules, storage,
    subject::Subject,
};
use crate::{
    answer::Refusal,
    console::{
        request::{PageRequest, encoded},
        sessions::secret,
        ui::{Page, Tab, error, status::instance_badge},
    },
};

/// Instances in one selection: a page of the list.
pub(crate) const SELECTION_MAX: usize = 100;

const ACTIONS: [&[&Action]; 14] = [
    guest_setup::ALL,
    schedules::ALL,
    remotes::ALL,
    instances::ALL,
    devices::ALL,
    &[&creation::CREATE],
    backups::ALL,
    nodes::ALL,
    networks::ALL,
    firewall::ALL,
    super::trash::ALL,
    storage::ALL,
    projects::ALL,
    access::ALL,
];

pub(super) const IN_TURN: Field =
    optional("in_turn", "One job after the other, and stop at the first failure", "", Kind::Switch);

/// The objects that an action is applied to.
pub(super) enum Target {
    /// Empty for an action without an object.
    One(String),
    Selection(Vec<String>),
}

/// An action with its objects.
pub(super) struct Confirmation {
    pub(super) action: &'static Action,
    pub(super) target: Target,
    /// The values of fields that are left empty.
    defaults: Placeholders,
}

/// Lists the paths of all actions below `/console`, with `*` for the object.
pub(crate) fn paths() -> impl Iterator<Item = String> {
    let single = ACTIONS.into_iter().flatten().map(|action| action.address("").replace("//", "/*/"));
    let several = instances::FOR_SELECTIONS.iter().map(|action| action.selection_address());
    single.chain(several).map(|path| path.trim_start_matches("/console/").to_owned())
}

/// Renders the page at a path below `/console`.
pub(crate) async fn page(visit: &PageRequest, path: &[&str]) -> Result<Page, Refusal> {
    Confirmation::find(visit, path).await?.page(visit, None).await
}

impl Confirmation {
    pub(super) async fn find(visit: &PageRequest, path: &[&str]) -> Result<Self, Refusal> {
        let at = |address: String| ACTIONS.into_iter().flatten().find(|action| action.address("") == address);
        let (action, target) = match *path {
            [name] => (at(format!("/console/{}", encoded(name))), Target::One(String::new())),
            ["selection", name] => {
                (instances::FOR_SELECTIONS.iter().find(|action| action.name == name), selection(visit)?)
            }
            [kind, object, name] => (at(format!("/console/{kind}//{name}")), Target::One(object.to_owned())),
            _ => return Err(Refusal::not_found()),
        };
        let action = *action.ok_or_else(Refusal::not_found)?;
        let creates = action.row == creation::CREATE.row;
        let defaults = match &target {
            _ if creates => creation::defaults(visit).await?,
            Target::One(instance) if action.row == backups::BACK_UP.row => {
                backups::defaults(visit, instance).await?
            }
            Target::One(_) | Target::Selection(_) => Placeholders::new(),
        };
        Ok(Self { action, target, defaults })
    }

    pub(super) fn address(&self) -> String {
        match &self.target {
            Target::One(object) => self.action.address(object),
            Target::Selection(_) => self.action.selection_address(),
        }
    }

    fn missing_field(&self, visit: &PageRequest) -> Option<&Field> {
        self.action
            .fields
            .iter()
            .flat_map(Field::members)
            .find(|field| field.is_required && !visit.switch(field.name))
    }

    /// Builds the operation for one of the objects, with a temporary shutdown if it needs one.
    pub(super) async fn operation(&self, visit: &PageRequest, object: &str) -> Result<Operation, Refusal> {
        if let Some(field) = self.missing_field(visit) {
            return Err(Refusal::bad(format!("the field {:?} is empty", field.label)));
        }
        let mut form = visit.clone();
        form.values.extend(self.defaults.clone().into_iter().filter(|(name, _)| !visit.switch(name)));
        let operation = (self.action.operation)(object.to_owned(), &form)?;
        Ok(match InstanceWhileStopped::around(operation.clone()) {
            Some(workflow) if visit.data.instance(object).await?.admin_up => {
                Operation::InstanceWhileStopped(workflow)
            }
            Some(_) | None => operation,
        })
    }

    async fn preview(&self, visit: &PageRequest, object: Option<&String>) -> Html {
        let Some(object) = object else { return html! { p .error { "No instance is selected." } } };
        if self.action.has_secret() {
            return html! {};
        }
        match self.operation(visit, object).await {
            Ok(operation) => html! {
                @if let Target::Selection(_) = self.target { p .more { "Each instance gets its own job. For " (object) ":" } }
                (explain::preview(visit, operation).await)
            },
            Err(refusal) if visit.has("form") && self.missing_field(visit).is_none() => {
                html! { (error(&refusal.explain)) }
            }
            Err(_) if visit.roles().is_confined() => html! {},
            Err(_) => html! { p .more { "Fill in the form to see which hook scripts will run first." } },
        }
    }

    /// Renders a box for each selected instance, and returns the first that is ticked. Those for which the action makes no
    /// sense start without a tick.
    async fn boxes(&self, visit: &PageRequest, names: &[String]) -> Result<(Html, Option<String>), Refusal> {
        let found = visit.data.instances_named(names).await?;
        let is_ticked = |it| {
            visit.has("form") || instances::offered(it).iter().any(|action| action.name == self.action.name)
        };
        let boxes = html! {
            fieldset {
                legend { "Instances" }
                @for it in &found {
                    label .switch {
                        input type="checkbox" name="instance" value=(it.name) checked[is_ticked(it)];
                        span { (it.name) " " (instance_badge(it)) @if !is_ticked(it) { span .more { " does not apply" } } }
                    }
                }
                @for name in names.iter().filter(|name| found.iter().all(|it| it.name != **name)) { p .error { "No instance is named " (name) "." } }
            }
            (IN_TURN.render(visit, &self.defaults))
        };
        Ok((boxes, found.iter().find(|it| is_ticked(it)).map(|it| it.name.clone())))
    }

    pub(super) async fn page(&self, visit: &PageRequest, wrong: Option<Html>) -> Result<Page, Refusal> {
        let Action { scope, title, about, fields, is_harsh, .. } = *self.action;
        // A reader of the cluster may open any form, for its preview of the hooks.
        if visit.roles().is_confined() && !self.action.is_permitted(visit) {
            return Err(Refusal::forbidden(format!("your roles do not allow the action {title:?}")));
        }
        let has_preview = !self.action.has_secret();
        let (Scope::Object(tab) | Scope::Cluster(tab)) = scope;
        let ((boxes, first), object) = match &self.target {
            Target::One(object) => ((html! {}, Some(object.clone())), Some(object)),
            Target::Selection(names) => (self.boxes(visit, names).await?, None),
        };
        let preview = async {
            html! { div #preview role="status" { (self.preview(visit, first.as_ref()).await) } }
        };
        // The script fetches the preview alone, at each change.
        if visit.has("preview") {
            return Ok(Page::still(title, tab, preview.await));
        }
        let mut subject = match object {
            Some(object) => Subject::load(visit, self.action, object).await?,
            None => Subject::default(),
        };
        subject.placeholders.extend(self.defaults.clone());
        let (preview, suggestions) =
            tokio::join!(Box::pin(preview), Box::pin(suggestions(fields, &visit.data)));
        let (heading, back) = heading_and_origin(title, tab, object);
        // The hooks page asks what would run: nothing is done from there.
        let is_question = visit.has("do") && has_preview;
        let visit = &subject.project.as_ref().map_or_else(|| visit.clone(), |project| visit.within(project));
        let content = html! {
            h1 { @if is_question { "Hook scripts for " } (heading) }
            p { (about) }
            @if let Some(wrong) = wrong { (wrong) }
            form .card method=(if is_question { "get" } else { "post" }) action=(self.address()) data-check[has_preview] {
                input type="hidden" name="form" value=(secret()?);
                @if let Some(device) = &subject.device { b { (device) } }
                (boxes)
                @for field in fields.iter().filter(|it| subject.has_use_for(it, visit)) { (field.render(visit, &subject.placeholders)) }
                label { "Reason" input name="reason" value=(visit.value("reason")) maxlength="1024"; small { "Stored with the job and passed to hook scripts" } }
                (preview)
                (self.action.admin_note(visit))
                div .actions {
                    @if self.action.is_permitted(visit) && !is_question { button .(if is_harsh { "danger" } else { "primary" }) { (title) } }
                    @if has_preview { noscript { button formmethod="get" formnovalidate { "Update preview" } } }
                    a .button href=(back) { "Back" }
                }
            }
            (suggestions?)
            (subject.contents)
        };
        Ok(Page::still(heading, tab, content))
    }
}

/// Returns the page's heading, and the URL of its "Back" button.
fn heading_and_origin(title: &str, tab: Tab, object: Option<&String>) -> (String, String) {
    match object {
        // An entry of the trash has no page, and its UUID tells nothing.
        Some(object) if object.is_empty() || tab == Tab::TRASH => (title.to_owned(), tab.path.to_owned()),
        Some(object) => (format!("{title}: {object}"), format!("{}/{}", tab.path, encoded(object))),
        None => (format!("{title}: selected instances"), tab.path.to_owned()),
    }
}

fn selection(visit: &PageRequest) -> Result<Target, Refusal> {
    let (mut names, mut seen) = (visit.words("instance"), BTreeSet::new());
    names.retain(|name| seen.insert(name.clone()));
    if names.len() > SELECTION_MAX {
        return Err(Refusal::bad(format!(
            "{} instances are selected; the limit is {SELECTION_MAX}",
            names.len()
        )));
    }
    Ok(Target::Selection(names))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_action_has_its_own_url() {
        let mut seen = BTreeSet::new();
        for action in ACTIONS.into_iter().flatten() {
            assert!(seen.insert(action.address("x")), "{}", action.name);
        }
    }
}
