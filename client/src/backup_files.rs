//! Receives single files of a backup. The master's stream counts only if it has ended properly.

use std::time::Duration;

use muster_proto::v1::{
    BackupFile, BackupFileEvent, BackupFileRequest,
    backup_file_event::{Chosen, Event},
};
use tokio::time::timeout;
use tonic::{Status, Streaming};

use crate::Master;

/// The master reads a remote's catalog and runs the guards before it answers.
const START_LIMIT: Duration = Duration::from_secs(300);
/// Longer than the master waits for its node.
const SILENCE_LIMIT: Duration = Duration::from_secs(90);

/// The answer to one request.
pub struct Reading {
    pub chosen: Chosen,
    stream: Streaming<BackupFileEvent>,
    bytes: u64,
}

/// A page of a directory.
#[derive(Debug, Default)]
pub struct Listing {
    pub files: Vec<BackupFile>,
    pub has_more: bool,
}

fn silent(limit: Duration) -> Status {
    Status::deadline_exceeded(format!("the timeout is {} s", limit.as_secs()))
}

fn out_of_order() -> Status {
    Status::data_loss("the master's answer is incomplete")
}

impl Reading {
    /// Asks for a listing, or with `gets` for the content.
    ///
    /// # Errors
    /// If the master refuses.
    pub async fn start(master: &Master, request: BackupFileRequest, gets: bool) -> Result<Self, Status> {
        let mut service = master.backup_files();
        let started = async {
            if gets {
                service.get_backup_file(request).await
            } else {
                service.list_backup_files(request).await
            }
        };
        let stream = timeout(START_LIMIT, started).await.map_err(|_| silent(START_LIMIT))??.into_inner();
        let mut reading = Reading { chosen: Chosen::default(), stream, bytes: 0 };
        let Event::Chosen(chosen) = reading.next(&mut |_| {}).await? else { return Err(out_of_order()) };
        Ok(Reading { chosen, ..reading })
    }

    async fn next(&mut self, waiting: &mut (dyn FnMut(&str) + Send)) -> Result<Event, Status> {
        loop {
            let message =
                timeout(SILENCE_LIMIT, self.stream.message()).await.map_err(|_| silent(SILENCE_LIMIT))??;
            match message.ok_or_else(out_of_order)?.event {
                Some(Event::Waiting(text)) => waiting(&text),
                Some(event) => return Ok(event),
                None => {}
            }
        }
    }

    /// Receives a listing. `waiting` is told regularly while the node works.
    ///
    /// # Errors
    /// Unless it is complete.
    pub async fn listing(&mut self, waiting: &mut (dyn FnMut(&str) + Send)) -> Result<Listing, Status> {
        let mut files = Vec::new();
        loop {
            match self.next(waiting).await? {
                Event::Entries(entries) => files.extend(entries.files),
                Event::End(end) => return Ok(Listing { files, has_more: end.has_more }),
                Event::Chosen(_) | Event::Waiting(_) | Event::Data(_) => return Err(out_of_order()),
            }
        }
    }

    /// Receives the description of the file or directory whose content follows.
    ///
    /// # Errors
    /// If it cannot be read.
    pub async fn file(&mut self, waiting: &mut (dyn FnMut(&str) + Send)) -> Result<BackupFile, Status> {
        let Event::Entries(mut entries) = self.next(waiting).await? else { return Err(out_of_order()) };
        entries.files.pop().ok_or_else(out_of_order)
    }

    /// Receives the next part of the content; `None` once all has arrived.
    ///
    /// # Errors
    /// If the rest cannot be read.
    pub async fn data(&mut self, waiting: &mut (dyn FnMut(&str) + Send)) -> Result<Option<Vec<u8>>, Status> {
        match self.next(waiting).await? {
            Event::Data(data) => {
                self.bytes += u64::try_from(data.len()).expect("a length fits");
                Ok(Some(data))
            }
            Event::End(end) if end.bytes == self.bytes => Ok(None),
            Event::Chosen(_) | Event::Waiting(_) | Event::Entries(_) | Event::End(_) => Err(out_of_order()),
        }
    }
}
