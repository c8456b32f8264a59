//! What an admin asks of a real master: a byte that chooses the method, then its message.

use http_body_util::Full;
use muster_proto::{
    transport::{METHODS, Role},
    v1,
};
use prost::{Message, bytes::Bytes};
use tonic::body::Body;
use tower::ServiceExt;

use crate::{examples, master::MASTER, run};

/// They would take the cluster apart, or run the input as a program. The targets `submit` and `node-requests` read what they carry.
const LEFT_OUT: [&str; 2] = ["/muster.v1.OperationService/Submit", "/muster.v1.HookRunsService/Rehearse"];

fn methods() -> Vec<&'static str> {
    let allowed = METHODS.iter().filter(|(_, roles)| roles.contains(Role::Admin));
    allowed.map(|(method, _)| *method).filter(|method| !LEFT_OUT.contains(method)).collect()
}

/// As gRPC sends a message.
pub(crate) fn framed(message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).expect("inputs are short").to_be_bytes();
    [&[0], &length[..], message].concat()
}

pub(crate) fn read(data: &[u8]) {
    let [number, message @ ..] = data else { return };
    let Some(method) = methods().into_iter().nth(usize::from(*number)) else { return };
    let body = Body::new(Full::new(Bytes::from(framed(message))));
    let request = http::Request::post(method).header("content-type", "application/grpc").body(body);
    let admin = &MASTER.admin;
    run(async {
        // Only its head is waited for: some answers have no end.
        let answer = admin.channel.clone().oneshot(request.expect("a method is a path")).await;
        admin.is_still_served().await;
        answer.expect("every request is answered, if only with an error");
    });
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    // Nothing, and a job, a node or an instance in the first field.
    let usual = [&b""[..], b"\x08\x03", b"\n\x05node2", b"\n\x04web1"].map(<[u8]>::to_vec);
    let explain = examples().map(|(_, (_, _, op))| {
        v1::ExplainRequest { operation: Some(op.clone().into()), ..Default::default() }.encode_to_vec()
    });
    let explain: Vec<_> = explain.collect();
    let seeds = (0..).zip(methods()).flat_map(|(number, method)| {
        let messages = if method.ends_with("/Explain") { &explain[..] } else { &usual[..] };
        messages.iter().map(move |message| [&[number], &message[..]].concat())
    });
    seeds.collect()
}
