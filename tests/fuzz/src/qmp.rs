//! What a QEMU says that its guest has taken over: a byte that says whether it greets as it should, then all its lines.

use std::{path::PathBuf, sync::LazyLock};

use muster_noded::qmp::Qmp;
use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::UnixListener,
};

/// The greeting, and the answer to the first command of each connection.
const BEGIN: &[u8] = b"{\"QMP\":{\"capabilities\":[\"oob\"]}}\n{\"return\":{},\"id\":1}\n";

/// A name of the kernel's own, so that no file is left behind.
static SOCKET: LazyLock<(PathBuf, UnixListener)> = LazyLock::new(|| {
    let path = PathBuf::from(format!("\0muster-fuzz-{}", std::process::id()));
    let listener = UnixListener::bind(&path).expect("a socket can be made");
    (path, listener)
});

pub(crate) fn read(data: &[u8]) {
    let [greets, lines @ ..] = data else { return };
    crate::run(async { tokio::join!(ask(), tell(greets % 2 == 0, lines)) });
}

async fn ask() {
    let Ok(client) = Qmp::connect(&SOCKET.0).await else { return };
    let mut events = client.events();
    // Nobody has to answer: the connection ends.
    drop(client.execute("query-jobs", Value::Null).await);
    client.ended().await;
    while events.try_recv().is_ok() {}
}

async fn tell(greets: bool, lines: &[u8]) {
    let (stream, _) = SOCKET.1.accept().await.expect("somebody connects");
    let (reader, mut writer) = stream.into_split();
    let mut requests = BufReader::new(reader).lines();
    // Whoever asks may be gone at any moment.
    if greets && writer.write_all(BEGIN).await.is_ok() {
        for _ in 0..2 {
            drop(requests.next_line().await);
        }
    }
    drop(writer.write_all(lines).await);
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let lines = concat!(
        r#"{"event":"JOB_STATUS_CHANGE","data":{"id":"j","status":"ready"},"timestamp":{"seconds":1,"microseconds":2}}"#,
        "\n",
        r#"{"return":[{"id":"j","type":"mirror","status":"ready"}],"id":2}"#,
        "\n",
        r#"{"error":{"class":"GenericError","desc":"no"},"id":3}"#,
        "\n",
    );
    vec![[&[0][..], lines.as_bytes()].concat(), [&[1][..], BEGIN, lines.as_bytes()].concat()]
}
