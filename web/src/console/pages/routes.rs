//! Renders the page at a path, for a request or for a live update.

use std::{sync::Arc, time::Duration};

use http::StatusCode;
use muster_client::Master;
use tokio::{sync::Semaphore, time::timeout};

use super::{
    backups, balance, hooks, images, instance, instances, job, jobs, maintenance, networks, nodes, overview,
    pools, problems,
};
use crate::{
    answer::Refusal,
    console::{
        actions,
        data::Shared,
        request::{PageRequest, Values},
        sessions::User,
        ui::Page,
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

    pub(crate) async fn render_url(&self, user: &User, url: &str) -> Result<Page, Refusal> {
        let (path, values) = url.split_once('?').unwrap_or((url, ""));
        let path = segments(path)?;
        let path: Vec<&str> = path.iter().skip(1).map(String::as_str).collect();
        self.render(&self.request(user, query(values)?).await?, &path).await
    }

    /// Renders the page at a path below `/console`.
    pub(crate) async fn render(&self, visit: &PageRequest, path: &[&str]) -> Result<Page, Refusal> {
        let busy = |_| Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "too many page requests; try again");
        let _turn = timeout(TURN_LIMIT, self.turns.acquire()).await.map_err(busy)?;
        // Boxed, or every connection's task would have the size of the largest page's state.
        Box::pin(route(visit, path)).await
    }
}

async fn route(visit: &PageRequest, path: &[&str]) -> Result<Page, Refusal> {
    match *path {
        [] => overview::page(visit).await,
        ["problems"] => problems::page(visit).await,
        ["instances"] => instances::list(visit).await,
        ["instances", name] => instance::page(visit, name).await,
        ["nodes"] => nodes::list(visit).await,
        ["nodes", name] => nodes::page(visit, name).await,
        ["networks"] => networks::list(visit).await,
        ["networks", name] => networks::page(visit, name).await,
        ["pools"] => Ok(pools::list(visit).await),
        ["pools", name] => Ok(pools::page(visit, name).await),
        ["images"] => images::page(visit).await,
        ["backups"] => backups::list(visit).await,
        ["backups", instance] => backups::page(visit, instance).await,
        ["balance"] => balance::page(visit).await,
        ["maintenance"] => maintenance::page(visit).await,
        ["jobs"] => jobs::list(visit).await,
        ["jobs", id] => job::page(visit, id).await,
        ["jobs", id, "cancel"] => job::cancel_page(visit, id).await,
        ["batch"] => jobs::batch(visit).await,
        ["deferred"] => jobs::deferred(visit).await,
        ["hooks"] => Ok(hooks::page(visit).await),
        ["hooks", "runs"] => Ok(hooks::runs(visit).await),
        ["hooks", "explain"] => {
            let (kind, name) = visit.value("do").split_once('/').unwrap_or_default();
            actions::page(visit, &[kind, visit.value("of"), name]).await
        }
        _ => actions::page(visit, path).await,
    }
}
