//! Live page updates. The master is watched once, however many browsers are connected, and each page is rendered once for all users
//! with the same roles.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use futures::{StreamExt, stream};
use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use hyper::body::{Bytes, Frame};
use muster_client::Master;
use muster_host::{
    lock,
    tasks::{self, Task},
};
use muster_proto::v1::{ClusterChange, WatchClusterRequest};
use serde_json::json;
use tokio::{
    sync::{Notify, broadcast, watch},
    time::{sleep, timeout},
};

use super::{pages::Pages, rights::Roles, ui::markup_for};
use crate::{
    answer::{Body, whole},
    auth::{Credential, User},
};

/// Changes that a page may miss before it is made anew all the same.
const CHANGES_MAX: usize = 64;
/// Between two looks for a master.
const CONNECT_PAUSE: Duration = Duration::from_secs(1);
/// What the master does not tell of, such as how much memory a node has left, is this old at most.
const AGE_MAX: Duration = Duration::from_secs(5);
/// Between two versions of a page. One that takes long to make is made less often: all pages together cost little.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_FACTOR: u32 = 9;
/// A connection has its limit: then the browser makes another one, after so many milliseconds.
const BEGIN: &[u8] = b"retry: 500\n\n";
/// A browser hears something at least so often: then it knows that its page is up to date, and one that has gone is noticed.
const SIGN_PERIOD: Duration = Duration::from_secs(5);

/// The live pages that browsers are showing, and the cluster changes that refresh them.
pub(crate) struct Live {
    renderer: Arc<Pages>,
    changes: broadcast::Sender<Arc<ClusterChange>>,
    pages: Mutex<HashMap<Key, Arc<SharedPage>>>,
}

#[derive(Default)]
struct SharedPage {
    latest: watch::Sender<RenderedPage>,
    /// Tells the renderer that another browser needs a current snapshot.
    joined: Notify,
}

/// Who sees the same.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Key {
    roles: Roles,
    /// The role of this daemon limits only the users file.
    is_of_file: bool,
    address: String,
}

/// A snapshot of a page.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RenderedPage {
    pub(crate) parts: Vec<(&'static str, Arc<str>)>,
    /// Why it is not up to date.
    pub(crate) trouble: String,
    /// When its rendering began.
    pub(crate) began: Option<Instant>,
}

impl Live {
    /// Watches the master from now on.
    pub(crate) fn start(master: Master, renderer: Arc<Pages>) -> Arc<Self> {
        let changes = broadcast::Sender::new(CHANGES_MAX);
        Task::optional("cluster-changes").spawn(watch_master(master, changes.clone()));
        Arc::new(Self { renderer, changes, pages: Mutex::default() })
    }

    /// Sends what changes on a page.
    pub(crate) fn follow(self: &Arc<Self>, user: &User, roles: Roles, address: &str) -> Response<Body> {
        let key = Key {
            roles,
            is_of_file: matches!(user.credential, Credential::File { .. }),
            address: address.to_owned(),
        };
        let (mut pages, since) = (lock(&self.pages), Instant::now());
        let shown = pages.entry(key.clone()).and_modify(|it| it.joined.notify_one()).or_insert_with(|| {
            let shown = Arc::<SharedPage>::default();
            tokio::spawn(make(self.clone(), key, user.clone(), shown.clone()));
            shown
        });
        events(shown.latest.subscribe(), Some(since))
    }

    /// Forgets a page that nobody shows any more.
    fn is_left(&self, key: &Key, shown: &SharedPage) -> bool {
        let mut pages = lock(&self.pages);
        let is_left = shown.latest.receiver_count() == 0;
        if is_left {
            pages.remove(key);
        }
        is_left
    }
}

async fn watch_master(master: Master, changes: broadcast::Sender<Arc<ClusterChange>>) {
    loop {
        tasks::pass();
        if let Ok(told) = master.queries().watch_cluster(WatchClusterRequest {}).await {
            let mut told = told.into_inner();
            while let Ok(Some(change)) = tasks::idle(told.message()).await {
                drop(changes.send(Arc::new(change)));
            }
        }
        sleep(CONNECT_PAUSE).await;
        master.look_again().await;
    }
}

/// Makes a page again and again, for as long as somebody shows it.
async fn make(live: Arc<Live>, key: Key, user: User, shown: Arc<SharedPage>) {
    let mut changes = live.changes.subscribe();
    loop {
        let (began, mut refreshed) = (Instant::now(), live.renderer.shared.refreshed.subscribe());
        let made = live.renderer.render_url(&user, &key.address).await;
        let new = match made {
            // Nobody needs to be told of changes of one that stays as it is.
            Ok((_, page)) if !page.is_live => break,
            // The user for whom it is rendered no longer stands for the others. Their browsers connect again.
            Ok((roles, _)) if !key.is_of_file && roles != key.roles => break,
            Err(refusal) if refusal.status == StatusCode::UNAUTHORIZED => break,
            Ok((roles, page)) => RenderedPage {
                parts: page
                    .parts
                    .into_iter()
                    .map(|(id, part)| (id, markup_for(&roles, &part).into()))
                    .collect(),
                trouble: String::new(),
                began: Some(began),
            },
            Err(refusal) => {
                let parts = shown.latest.borrow().parts.clone();
                RenderedPage { parts, trouble: refusal.explain, began: Some(began) }
            }
        };
        shown.latest.send_replace(new);
        sleep((began.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, AGE_MAX)).await;
        if live.is_left(&key, &shown) {
            return;
        }
        tokio::select! {
            () = next_change(&mut changes, job_of(&key.address)) => {}
            _ = refreshed.changed() => {}
            () = shown.joined.notified() => {}
            () = sleep(AGE_MAX) => {}
        }
    }
    lock(&live.pages).remove(&key);
}

/// The job whose page it is: others change nothing there.
fn job_of(address: &str) -> Option<u64> {
    address.strip_prefix("/console/jobs/")?.parse().ok()
}

async fn next_change(changes: &mut broadcast::Receiver<Arc<ClusterChange>>, job: Option<u64>) {
    while let Ok(change) = changes.recv().await {
        if change.all || job.is_none_or(|job| change.jobs.contains(&job)) {
            return;
        }
    }
}

/// Server-sent events: each part of a page once, and again when it is another one.
///
/// A snapshot that was begun before `since` is skipped: it could be older than the page that the browser has loaded.
pub(crate) fn events(shown: watch::Receiver<RenderedPage>, since: Option<Instant>) -> Response<Body> {
    let begin = stream::iter([Ok(Frame::data(Bytes::from_static(BEGIN)))]);
    let events = stream::unfold((shown, RenderedPage::default()), move |(mut shown, sent)| async move {
        let is_news = |now: &RenderedPage| {
            now.began >= since && (now.parts != sent.parts || now.trouble != sent.trouble)
        };
        let now = match timeout(SIGN_PERIOD, shown.wait_for(is_news)).await {
            Ok(Ok(now)) => Some(now.clone()),
            // It has ended.
            Ok(Err(_)) => return None,
            Err(_) => None,
        };
        // Without news it is a sign that the page is up to date.
        let text = news(&sent, now.as_ref().unwrap_or(&sent));
        Some((Ok(Frame::data(Bytes::from(text))), (shown, now.unwrap_or(sent))))
    });
    let mut response = whole("text/event-stream", String::new());
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response.map(|_| StreamBody::new(begin.chain(events)).boxed_unsync())
}

/// Reports a passing fault. Unlike an error status, this makes the browser connect again.
pub(crate) fn interrupted(trouble: String) -> Response<Body> {
    events(watch::channel(RenderedPage { trouble, ..RenderedPage::default() }).1, None)
}

/// Ends a streamed response when a future completes.
pub(crate) fn until(
    response: Response<Body>,
    end: impl Future<Output = ()> + Send + 'static,
) -> Response<Body> {
    response.map(|body| StreamBody::new(BodyStream::new(body).take_until(end)).boxed_unsync())
}

fn news(old: &RenderedPage, new: &RenderedPage) -> String {
    let parts = new.parts.iter().filter(|part| !old.parts.contains(part));
    let mut text: String =
        parts.map(|(id, html)| format!("data: {}\n\n", json!({ "id": id, "html": &**html }))).collect();
    if text.is_empty() || old.trouble != new.trouble {
        text += &format!("data: {}\n\n", json!({ "trouble": new.trouble }));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_new_is_sent() {
        let shown = |one: &str, two: &str, trouble: &str| RenderedPage {
            parts: vec![("one", one.into()), ("two", two.into())],
            trouble: trouble.to_owned(),
            began: None,
        };
        let old = shown("a", "<b>\n", "");
        assert_eq!(news(&old, &shown("c", "<b>\n", "")), "data: {\"html\":\"c\",\"id\":\"one\"}\n\n");
        assert_eq!(news(&old, &shown("a", "<b>\n", "gone")), "data: {\"trouble\":\"gone\"}\n\n");
        assert_eq!(
            news(&RenderedPage::default(), &old).lines().count(),
            4,
            "a line for each event, and one between"
        );
    }

    #[tokio::test]
    async fn a_browser_gets_no_snapshot_that_is_older_than_its_page() {
        let snapshot = |html: &str, began| RenderedPage {
            parts: vec![("state", html.into())],
            trouble: String::new(),
            began: Some(began),
        };
        let before = Instant::now();
        let loaded = before + PAUSE_MIN;
        let (latest, shown) = watch::channel(snapshot("running", before));
        let mut body = events(shown, Some(loaded)).into_body();
        body.frame().await;
        assert!(futures::FutureExt::now_or_never(body.frame()).is_none());
        latest.send_replace(snapshot("shut down", loaded));
        let sent = body.frame().await.unwrap().unwrap().into_data().unwrap();
        assert_eq!(sent, "data: {\"html\":\"shut down\",\"id\":\"state\"}\n\n");
    }

    #[test]
    fn a_jobs_page_is_known_by_its_address() {
        assert_eq!(job_of("/console/jobs/17"), Some(17));
        for other in ["/console/jobs", "/console/jobs?q=17", "/console/jobs/x", "/console"] {
            assert_eq!(job_of(other), None, "{other}");
        }
    }
}
