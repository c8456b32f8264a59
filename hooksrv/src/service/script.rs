//! `RunScript`: one script of a directory as a call of its own, with the same runner, limits and journal as a directory.

use std::sync::Arc;

use muster_node::{Access, CallStream, Events, RequestDigest, call_status, forward};
use muster_proto::{transport::Peer, v1};
use prost::Message;
use tonic::{Request, Response, Status};

use super::{HookGrpc, Parsed, facts_wanted, going, invalid, run_event};
use crate::{hook_call::run_script, run::ScriptUnavailable};

pub(super) async fn serve(
    hooks: &HookGrpc,
    request: Request<v1::RunScriptRequest>,
) -> Result<Response<Events<v1::RunHooksEvent>>, Status> {
    let peer = Peer::of(&request)?.clone();
    let v1::RunScriptRequest { run, script } = request.into_inner();
    let run = run.ok_or_else(|| invalid("run is missing"))?;
    if run.global.is_some() {
        return Err(invalid("a request to run a single script must not name a global directory"));
    }
    let Parsed { context, id, digest: _, job, mut request, facts_serial } = Parsed::new(run.clone())?;
    // Without what may differ in a repeat, as for a directory.
    let run = v1::RunHooksRequest { context: None, facts_serial: 0, ..run };
    let digest =
        RequestDigest::of(&v1::RunScriptRequest { run: Some(run), script: script.clone() }.encode_to_vec());
    let _turn = hooks.agent.admit(&peer, context, Access::Write).await?;
    if hooks.is_behind(facts_serial) {
        return Ok(Response::new(facts_wanted()));
    }
    request.env = hooks.complete(request.env);
    // An admin can try a copy on any candidate.
    request.extras.with_copies = true;
    let supervisors = Arc::clone(&hooks.supervisors);
    let stream = run_script(&supervisors, &hooks.calls, id, digest, job, request, &script).await;
    let stream: CallStream<_, _> = match stream {
        Ok(stream) => stream.map_err(|error| call_status(&error))?,
        Err(why @ ScriptUnavailable::Unknown { .. }) => return Err(Status::not_found(why.to_string())),
        Err(why @ (ScriptUnavailable::Skipped { .. } | ScriptUnavailable::Unreadable(_))) => {
            return Err(Status::failed_precondition(why.to_string()));
        }
    };
    Ok(Response::new(forward(stream, hooks.agent.stopping().clone(), || going(Vec::new()), run_event)))
}
