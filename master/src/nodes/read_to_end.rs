//! Drains a response stream after its last event has arrived.
//!
//! A stream that is dropped early is reset. The library tolerates about a thousand resets that cross with data from the
//! peer, then closes the whole connection, with every call in progress on it.

use std::time::Duration;

use tonic::Streaming;

/// How long the end of a stream may take after its last event: it follows at once.
const END_LIMIT: Duration = Duration::from_secs(5);

/// Reads the rest in the background: whoever has the last event does not wait for it.
pub(super) fn read_to_end<T: Send + 'static>(mut events: Streaming<T>) {
    tokio::spawn(async move {
        let rest = async { while let Ok(Some(_)) = events.message().await {} };
        // One that goes on is reset after all.
        let _goes_on = tokio::time::timeout(END_LIMIT, rest).await;
    });
}
