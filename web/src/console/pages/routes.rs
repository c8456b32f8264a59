//! Renders the page at a path, for a request or for a live update.

use std::{sync::Arc, time::Duration};

use futures::{FutureExt, future::BoxFuture};
use http::StatusCode;
use muster_client::Master;
use tokio::{sync::Semaphore, time::timeout};

use super::{
    access, audit, backup_files, backups, balance, firewall, help, hooks, images, instance, instances, job,
    jobs, maintenance, networks, nodes, notifications, overview, pools, problems, projects, search, silences,
};
use crate::{
    answer::Refusal,
    auth::User,
    console::{
        actions,
        data::Shared,
        request::{PageRequest, Values},
        rights::Roles,
        ui::{Page, Tab},
    },
    rapi::{query, segments},
};

/// Pages that are rendered at a time; others wait their turn, no longer than this.
const PAGES_MAX: usize = 16;
const TURN_LIMIT: Duration = Duration::from_secs(20);

/// The renderer of pages.
pub(crate) struct Pages {
    master: Master,
    pub(crate) shared: Arc<Shared>,
    turns: Semaphore,
}

impl Pages {
    pub(crate) fn new(master: Master) -> Self {
        Self { shared: Shared::start(master.clone()), master, turns: Semaphore::new(PAGES_MAX) }
    }

    pub(crate) async fn request(&self, user: &User, values: Values) -> Result<PageRequest, Refusal> {
        PageRequest::new(&self.master, &self.shared, user, values).await
    }

    /// Renders a page, and returns the roles that the user had for it.
    pub(crate) async fn render_url(&self, user: &User, url: &str) -> Result<(Roles, Page), Refusal> {
        let (path, values) = url.split_once('?').unwrap_or((url, ""));
        let path = segments(path)?;
        let path: Vec<&str> = path.iter().skip(1).map(String::as_str).collect();
        let visit = self.request(user, query(values)?).await?;
        Ok((visit.roles().clone(), self.render(&visit, &path).await?))
    }

    /// Renders the page at a path below `/console`.
    pub(crate) async fn render(&self, visit: &PageRequest, path: &[&str]) -> Result<Page, Refusal> {
        let tab = path.first().copied().and_then(Tab::named);
        if tab.is_some_and(|tab| !tab.is_open_to(visit.roles())) {
            return Err(Refusal::forbidden("your roles do not allow this page"));
        }
        let busy = |_| Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "too many page requests; try again");
        let _turn = timeout(TURN_LIMIT, self.turns.acquire()).await.map_err(busy)?;
        let mut page = route(visit, path).await?;
        if let Some(id) = visit.text(actions::SUBMITTED) {
            page.parts.insert(0, ("outcome", Box::pin(job::banner(visit, &id)).await));
        }
        Ok(page)
    }
}

/// Selects a page. Were it `async`, the states of all pages would be on the stack while one renders, unless optimized.
fn route<'a>(visit: &'a PageRequest, path: &'a [&'a str]) -> BoxFuture<'a, Result<Page, Refusal>> {
    match *path {
        [] if visit.roles().is_confined() => overview::of_projects(visit).boxed(),
        [] => async { overview::page(&visit.on_cluster()).await }.boxed(),
        ["problems"] => async { problems::page(&visit.on_cluster()).await }.boxed(),
        ["silence"] => async { silences::page(visit) }.boxed(),
        ["notifications"] => notifications::page(visit).boxed(),
        ["target"] => async { actions::targets::page(visit, None) }.boxed(),
        ["projects"] => projects::list(visit).boxed(),
        ["projects", name] => projects::page(visit, name).boxed(),
        ["access"] => access::page(visit).boxed(),
        ["audit"] => audit::page(visit).boxed(),
        ["instances"] => instances::list(visit).boxed(),
        ["instances", name] => instance::page(visit, name).boxed(),
        ["nodes"] => nodes::list(visit).boxed(),
        ["nodes", name] => nodes::page(visit, name).boxed(),
        ["networks"] => networks::list(visit).boxed(),
        ["networks", name] => networks::page(visit, name).boxed(),
        ["trash"] => super::trash::list(visit).boxed(),
        ["firewall"] => firewall::list(visit).boxed(),
        ["firewall", name] => firewall::page(visit, name).boxed(),
        ["pools"] => pools::list(visit).map(Ok).boxed(),
        ["pools", name] => pools::page(visit, name).map(Ok).boxed(),
        ["images"] => images::page(visit).boxed(),
        ["upload-image"] => images::upload_page(visit).boxed(),
        ["import-ova"] => actions::ova::page(visit).boxed(),
        ["search"] => search::page(visit).boxed(),
        ["help", ..] => async { help::page(&path[1..]) }.boxed(),
        ["backups"] => backups::list(visit).boxed(),
        ["backups", instance] => backups::page(visit, instance).boxed(),
        ["backups", instance, "files"] => backup_files::page(visit, instance).boxed(),
        ["balance"] => async { balance::page(&visit.on_cluster()).await }.boxed(),
        ["maintenance"] => maintenance::page(visit).boxed(),
        ["jobs"] => jobs::list(visit).boxed(),
        ["jobs", id] => job::page(visit, id).boxed(),
        ["jobs", id, "approval"] => super::job_approval::page(visit, id).boxed(),
        ["jobs", id, "cancel"] => job::cancel_page(visit, id).boxed(),
        ["batch"] => jobs::batch(visit).boxed(),
        ["deferred"] => jobs::deferred(visit).boxed(),
        ["hooks"] => hooks::page(visit).map(Ok).boxed(),
        ["hooks", "runs"] => hooks::runs(visit).map(Ok).boxed(),
        ["hooks", "explain"] => {
            let (kind, name) = visit.value("do").split_once('/').unwrap_or_default();
            async move { actions::page(visit, &[kind, visit.value("of"), name]).await }.boxed()
        }
        _ => actions::page(visit, path).boxed(),
    }
}
