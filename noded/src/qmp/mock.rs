//! A monitor for unit tests, for replies and delays that no installed QEMU produces on request.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::UnixListener,
    time::{Instant, sleep_until},
};

use super::Qmp;

/// Connects to a monitor. `answer` returns the seconds for which a command blocks the main loop, and its reply. Commands
/// that are sent out of band get an empty reply at once.
pub(crate) async fn connect(mut answer: impl FnMut(&str) -> (u64, Value) + Send + 'static) -> Qmp {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("qmp");
    let listener = UnixListener::bind(&path).unwrap();
    tokio::spawn(async move {
        let (reader, mut writer) = listener.accept().await.unwrap().0.into_split();
        writer.write_all(b"{\"QMP\": {\"capabilities\": [\"oob\"]}}\n").await.unwrap();
        let writer = std::sync::Arc::new(tokio::sync::Mutex::new(writer));
        let (mut lines, mut busy_until) = (BufReader::new(reader).lines(), Instant::now());
        while let Ok(Some(line)) = lines.next_line().await {
            let request: Value = serde_json::from_str(&line).unwrap();
            let (mut at, mut reply) = (Instant::now(), json!({ "return": {} }));
            if let Some(name) = request["execute"].as_str() {
                let (seconds, given) = answer(name);
                busy_until = busy_until.max(at) + Duration::from_secs(seconds);
                (at, reply) = (busy_until, given);
            }
            reply["id"] = request["id"].clone();
            let writer = writer.clone();
            tokio::spawn(async move {
                sleep_until(at).await;
                writer.lock().await.write_all(format!("{reply}\n").as_bytes()).await
            });
        }
    });
    Qmp::connect(&path).await.unwrap()
}
