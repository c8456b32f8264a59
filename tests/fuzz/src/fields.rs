//! The scanner that every request passes before it is decoded: a byte that gives the size of the pieces, then a submission.

use muster_proto::{transport::ListItems, v1};
use prost::Message;

use crate::{examples, requests::framed};

pub(crate) fn read(data: &[u8]) {
    let [piece_bytes, message @ ..] = data else { return };
    let bytes = framed(message);
    let count = |piece_bytes| {
        let mut items = ListItems::of_requests("/muster.v1.OperationService/Submit");
        bytes.chunks(piece_bytes).try_fold(0, |_, piece| items.count(piece)).map_err(|status| status.code())
    };
    assert_eq!(count(usize::from(*piece_bytes) + 1), count(bytes.len()), "the pieces make no difference");
    // The scanner refuses groups, which the decoder would skip.
    if let Ok(request) = v1::SubmitRequest::decode(message)
        && request.encode_to_vec() == message
    {
        assert!(count(bytes.len()).is_ok(), "a valid request is refused");
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let seed = |op: &muster_core::ops::Op| {
        let request = v1::SubmitRequest { operation: Some(op.clone().into()), ..Default::default() };
        [vec![2], request.encode_to_vec()].concat()
    };
    examples().map(|(_, (_, _, op))| seed(op)).collect()
}
