//! What strangers and other hosts say of themselves: a byte that chooses, then a host's request to join, the text of a token, or
//! the header that says for whom a request is passed on.

use std::net::{IpAddr, Ipv4Addr};

use http::HeaderValue;
use muster_master::{
    leader::hosts::enrol::PendingHost,
    store::{decode, encode},
};
use muster_node::Token;
use muster_proto::{
    transport::{Forwarded, Role, new_key_and_csr},
    v1,
};
use prost::Message;

const SOURCE: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 7));
const NOW_MS: u64 = 1_900_000_000_000;

pub(crate) fn read(data: &[u8]) {
    let [kind, data @ ..] = data else { return };
    match kind % 3 {
        0 => join(data),
        1 => {
            let token = std::str::from_utf8(data).ok().and_then(|text| text.parse::<Token>().ok());
            assert!(token.is_none_or(|token| !token.secret().is_empty()));
        }
        _ => {
            let forwarded = HeaderValue::from_bytes(data).ok().and_then(|value| Forwarded::read(&value));
            if let Some(forwarded) = forwarded {
                assert_eq!(
                    Forwarded::read(&forwarded.to_value()),
                    Some(forwarded),
                    "it is passed on as it came"
                );
            }
        }
    }
}

fn join(data: &[u8]) {
    let Ok(request) = v1::EnrolRequest::decode(data) else { return };
    if let Ok(host) = PendingHost::parse(request, SOURCE, NOW_MS) {
        assert_eq!(decode::<PendingHost>("pending", &encode(&host)).expect("its record can be read"), host);
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let csr_der = new_key_and_csr("node4").expect("a key can be made").1;
    let request = v1::EnrolRequest {
        name: "node4".to_owned(),
        data_csr_der: Some(csr_der.clone()),
        csr_der,
        advertise_ip: Some("192.0.2.7".to_owned()),
        port: 1811,
        host: Some(v1::HostFacts::default()),
        ..v1::EnrolRequest::default()
    };
    let token = format!("muster1:[2001:db8::1]:1810:{}:00ff", "ab".repeat(32));
    let forwarded = Forwarded { role: Role::Admin, user: "root".to_owned(), node: "node2".to_owned() };
    let seed = |kind: u8, data: &[u8]| [&[kind][..], data].concat();
    vec![
        seed(0, &request.encode_to_vec()),
        seed(1, token.as_bytes()),
        seed(2, forwarded.to_value().as_bytes()),
    ]
}
