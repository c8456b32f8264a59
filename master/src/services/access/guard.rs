//! The layer in front of the master's services. No call of a client reaches a handler without passing it.

use std::{
    convert::Infallible,
    sync::{Arc, Mutex},
};

use muster_core::{
    access::{CallerKind, Need, Principal},
    certificates::ClientRole,
};
use muster_host::lock;
use muster_proto::transport::{
    LOCAL_ROLES, Roles, accept_token, is_for_clients, is_standard, purpose, roles_for,
};
use tonic::{
    Code, Status,
    body::Body,
    service::{AxumBody, AxumRouter, Routes},
};
use tower::{ServiceExt, service_fn};

use super::{
    ClientRequest,
    audit::{Pending, Recorded},
    authenticate::{address, authenticate},
    denied,
};
use crate::{
    candidate::{interruptible::Interruptible, origin::Origin},
    leader::state::LeaderState,
    store::audit::Entry,
};

pub(crate) fn guarded(term: Arc<LeaderState>, routes: Routes) -> Routes {
    let guard = service_fn(move |request| answer(term.clone(), routes.clone(), request));
    Routes::from(AxumRouter::new().fallback_service(guard))
}

fn method(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Every method that a reader may not call is audited, unless it is listed here.
fn recorded(path: &str) -> Recorded {
    match (method(path), roles_for(path).and_then(Roles::need)) {
        ("Submit", _) => Recorded::Failures,
        ("Login" | "Logout" | "ReportLogin", _) => Recorded::All,
        (
            "ListPending" | "CheckImageName" | "SearchAudit" | "ListTargets" | "ListRemoteBackups"
            | "PlanChange" | "Preview" | "PlanOvfImport" | "CheckOidc",
            _,
        )
        | (_, None | Some(Need::Cluster(ClientRole::Reader) | Need::Somewhere(ClientRole::Reader))) => {
            Recorded::Denials
        }
        (_, Some(_)) => Recorded::All,
    }
}

async fn answer(
    term: Arc<LeaderState>,
    routes: Routes,
    mut request: http::Request<AxumBody>,
) -> Result<http::Response<Body>, Infallible> {
    let path = request.uri().path();
    if !is_for_clients(path) && !is_standard(path) {
        return routes.oneshot(request).await;
    }
    let entry = Arc::new(Mutex::new(Entry { action: method(path).to_owned(), ..Entry::default() }));
    let pending = Pending { term: term.clone(), entry: entry.clone(), recorded: recorded(path) };
    let response = match admit(term, entry, &request) {
        Ok(call) => {
            request.extensions_mut().insert(call.clone());
            routes.oneshot(request).await?.map(|body| Interruptible::body(body, call.revoked(|_| true)))
        }
        Err(refusal) => refusal.into_http(),
    };
    pending.finish(Status::from_header_map(response.headers()).filter(|it| it.code() != Code::Ok)).await;
    Ok(response)
}

fn admit(
    term: Arc<LeaderState>,
    entry: Arc<Mutex<Entry>>,
    request: &http::Request<AxumBody>,
) -> Result<Arc<ClientRequest>, Status> {
    let origin = Origin::of(request, term.handle.nodes.local().name())?;
    let who = authenticate(&term, &origin)
        .inspect_err(|_| lock(&entry).address = address(term.handle.view.cluster().as_deref(), &origin))?;
    lock(&entry).caller = Some(who.caller.clone());
    check_method(&who, request.uri().path())?;
    accept_token(request);
    Ok(Arc::new(ClientRequest { term, origin, who, entry }))
}

fn check_method(who: &Principal, path: &str) -> Result<(), Status> {
    if who.caller.kind == CallerKind::Local && who.rights.highest().is_none() {
        return Err(Status::permission_denied(format!(
            "user {} has no role on this socket ({LOCAL_ROLES})",
            who.caller.name
        )));
    }
    let need = match roles_for(path).unwrap_or(Roles::ADMIN).need() {
        None => return Ok(()),
        // Health and reflection say nothing of the cluster, so any valid token will do.
        Some(_) if is_standard(path) => return Ok(()),
        // Readers change their own tokens and password too. The operation decides.
        Some(_) if who.has_session && method(path) == "Submit" => Need::Somewhere(ClientRole::Reader),
        Some(need) => need,
    };
    who.require(need, purpose(path).unwrap_or("this request")).map(drop).map_err(denied)
}
