//! What two nodes send each other in a transfer, and the block map that `thin_delta` prints for its source.

use muster_noded::{
    copying::wire::{Header, Message, Piece, read_start},
    storage::parse_thin_delta,
};
use uuid::Uuid;

pub(crate) fn read(data: &[u8]) {
    if let Some(ranges) = parse_thin_delta(&String::from_utf8_lossy(data)) {
        assert!(ranges.iter().all(|it| it.start < it.end));
        assert!(ranges.windows(2).all(|pair| pair[0].end <= pair[1].start));
    }
    assert!(read_start(&mut &data[..], 1 << 30).ok().is_none_or(|offset| offset <= 1 << 30));

    let (mut stream, mut buffer) = (data, Vec::new());
    let Ok(header) = Header::read(&mut stream) else { return };
    assert!(header.data_bytes.is_none_or(|it| it <= header.length));
    loop {
        let before = stream;
        match Message::read(&mut stream, &mut buffer) {
            Ok(piece @ Message::Piece(_)) => {
                let mut again = Vec::new();
                piece.write(&mut again).expect("memory takes it");
                assert_eq!(again, before[..before.len() - stream.len()]);
            }
            Ok(Message::End | Message::Failed(_)) => {}
            Err(_) => return assert!(buffer.len() <= 1 << 20),
        }
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut stream = Vec::new();
    let header = Header { length: 1 << 30, data_bytes: Some(4), stamp: Some(Uuid::from_u128(1)) };
    header.write(&mut stream).expect("memory takes it");
    let piece = Message::Piece(Piece { offset: 4096, data: b"data", done: 4 });
    for message in [piece, Message::Failed("I/O error".to_owned()), Message::End] {
        message.write(&mut stream).expect("memory takes it");
    }
    let map = "<superblock data_block_size=\"128\">\n<diff left=\"1\">\n<same begin=\"0\" length=\"2\"/>\n\
        <same begin=\"16\" length=\"1\"/>\n</diff>\n</superblock>\n";
    vec![stream, vec![1, 1, 2, 0, 0, 0, 0, 0, 1, 0, 0], map.into()]
}
