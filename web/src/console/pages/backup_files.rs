//! The file browser of a backup, and its downloads. A guest has chosen all names here, so they are only ever text.

use std::{io, time::Duration};

use futures::stream;
use http::{HeaderValue, Response, StatusCode, header, request::Parts};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Bytes, Frame};
use maud::{Html, html};
use muster_client::{
    backup_files::{Listing, Reading},
    fields::byte_count,
};
use muster_core::guest_path::GuestPath;
use muster_proto::v1::{BackupChoice, BackupFile, BackupFileRequest, backup_file_event::Chosen};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout},
};
use tonic::{Code, Status};

use crate::{
    answer::{Body, Refusal},
    console::{
        request::{PageRequest, address, encoded},
        ui::{Page, Tab, error, link, moment, name, table},
    },
    deadline::Deadline,
};

const ROWS_MAX: u32 = 500;
/// These pages are slow, and must leave turns for the others.
const PAGES_MAX: usize = 4;
static PAGES: Semaphore = Semaphore::const_new(PAGES_MAX);
/// Shorter than the life of a connection.
const WAIT_LIMIT: Duration = Duration::from_secs(150);
const FILE_NAME_CHARS_MAX: usize = 100;

fn place(instance: &str, page: &str, [remote, id, path, after]: [&str; 4]) -> String {
    let values = [("remote", remote), ("export", id), ("path", path), ("after", after)];
    address(&format!("/console/backups/{}/{page}", encoded(instance)), &values)
}

/// Renders the link to the file systems of a backup.
pub(super) fn button(visit: &PageRequest, instance: &str, remote: &str, id: &str) -> Html {
    html! { @if visit.may_change() { a .button href=(place(instance, "files", [remote, id, "", ""])) { "Files" } } }
}

fn path(visit: &PageRequest) -> Result<GuestPath, Refusal> {
    GuestPath::parse(visit.value("path")).map_err(|why| Refusal::bad(format!("invalid path: {why}")))
}

fn refusal(status: Status) -> Refusal {
    match status.code() == Code::NotFound {
        true => Refusal::new(StatusCode::NOT_FOUND, status.message()),
        false => status.into(),
    }
}

async fn start(visit: &PageRequest, instance: &str, gets: bool) -> Result<Reading, Refusal> {
    let request = BackupFileRequest {
        instance: instance.to_owned(),
        backup: Some(BackupChoice {
            remote: visit.text("remote"),
            id: visit.text("export"),
            ..BackupChoice::default()
        }),
        path: path(visit)?.to_string(),
        after: visit.value("after").to_owned(),
        limit: ROWS_MAX,
        reason: String::new(),
    };
    Ok(Reading::start(&visit.data.master, request, gets).await?)
}

async fn in_time<T>(work: impl Future<Output = Result<T, Refusal>>) -> Result<T, Refusal> {
    let slow = |_| {
        Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "the backup is still being opened: reload this page")
    };
    timeout(WAIT_LIMIT, work).await.map_err(slow)?
}

fn file_systems(files: &[BackupFile], to: &dyn Fn(&str, &str) -> String) -> Html {
    let rows = files.iter().map(|it| {
        [
            html! { a href=(to("files", &format!("/{}", it.name))) { (it.name) } },
            name(&it.kind),
            name(byte_count(it.size_bytes)),
            name(&it.detail),
        ]
    });
    table(["File system", "Type", "Size", "Label"], rows)
}

fn entries(path: &GuestPath, files: &[BackupFile], to: &dyn Fn(&str, &str) -> String) -> Html {
    let rows = files.iter().map(|it| {
        let own = format!("{path}/{}", it.name);
        let label = if it.kind == "directory" { "Download as tar" } else { "Download" };
        [
            html! {
                @if ["directory", "link"].contains(&it.kind.as_str()) { a href=(to("files", &own)) { (it.name) } } @else { (it.name) }
                @if !it.detail.is_empty() { " → " (it.detail) }
            },
            name(&it.kind),
            name(if it.kind == "file" { byte_count(it.size_bytes) } else { String::new() }),
            it.modified_ms.map(moment).unwrap_or_default(),
            name(format!("{:04o} {}:{}", it.mode, it.uid, it.gid)),
            html! { @if it.kind != "special" { a .button href=(to("download", &own)) { (label) } } },
        ]
    });
    table(["Name", "Type", "Size", "Changed (UTC)", "Mode and owner", ""], rows)
}

pub(super) async fn page(visit: &PageRequest, instance: &str) -> Result<Page, Refusal> {
    let busy =
        |_| Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "too many backups are being opened; try again");
    let (_turn, path) = (PAGES.try_acquire().map_err(busy)?, path(visit)?);
    let (Chosen { id, text, warnings }, listed) = in_time(async {
        let mut reading = start(visit, instance, false).await?;
        let listed = reading.listing(&mut |_| {}).await.map_err(refusal);
        Ok((reading.chosen, listed))
    })
    .await?;

    // The links name the backup, because a newer one may arrive.
    let remote = visit.value("remote");
    let to = |page: &str, path: &str| place(instance, page, [remote, &id, path, ""]);
    let (heading, names) = (format!("Files of {instance}"), Vec::from_iter(path.names()));
    let content = html! {
        h1 { (heading) }
        p { "Backups of " (link("backups", instance)) ": " (text) }
        @for warning in &warnings { (error(warning)) }
        nav aria-label="Path" { p {
            a href=(to("files", "/")) { "File systems" }
            @for (depth, own) in names.iter().enumerate() { " / " a href=(to("files", &names[..=depth].join("/"))) { (own) } }
        } }
        @match &listed {
            Err(refusal) => (error(&refusal.explain)),
            Ok(Listing { files, .. }) if names.is_empty() => (file_systems(files, &to)),
            Ok(Listing { files, has_more }) => {
                (entries(&path, files, &to))
                @if files.is_empty() { p .empty { "No files." } }
                @if let Some(last) = files.last().filter(|_| *has_more) {
                    p { a .button href=(place(instance, "files", [remote, &id, &path.to_string(), &last.name])) { "Next page" } }
                }
            }
        }
    };
    Ok(Page::still(heading, Tab::BACKUPS, content))
}

/// Suggests a name that is harmless in a header and in any file system.
fn file_name(file: &BackupFile) -> String {
    let safe = |character: char| {
        if character.is_ascii_alphanumeric() || "._-".contains(character) { character } else { '_' }
    };
    let name = String::from_iter(file.name.chars().map(safe).take(FILE_NAME_CHARS_MAX));
    let name = Some(name.trim_matches(['.', '-'])).filter(|it| !it.is_empty()).unwrap_or("file");
    format!("{name}{}", if file.kind == "directory" { ".tar" } else { "" })
}

/// Streams a file. An error breaks the connection, so that no browser takes a part for the whole.
pub(crate) async fn download(
    visit: &PageRequest,
    head: &Parts,
    instance: &str,
) -> Result<Response<Body>, Refusal> {
    let (reading, file) = in_time(async {
        let mut reading = start(visit, instance, true).await?;
        let file = reading.file(&mut |_| {}).await.map_err(refusal)?;
        Ok((reading, file))
    })
    .await?;

    // The connection lasts while the data flows. The master ends a download that stalls.
    let deadline = head.extensions.get::<Deadline>().cloned();
    let frames =
        stream::try_unfold((reading, deadline, Instant::now()), async |(mut reading, deadline, mut last)| {
            let mut postpone = |_: &str| {
                let before = std::mem::replace(&mut last, Instant::now());
                deadline.iter().for_each(|it| it.postpone(last - before));
            };
            let data = reading
                .data(&mut postpone)
                .await
                .map_err(|status| io::Error::other(status.message().to_owned()))?;
            postpone("");
            Ok(data.map(|data| (Frame::data(Bytes::from(data)), (reading, deadline, last))))
        });
    let mut response = Response::new(StreamBody::new(frames).boxed_unsync());
    let disposition = format!("attachment; filename=\"{}\"", file_name(&file));
    response.headers_mut().extend([
        (header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream")),
        (header::CONTENT_DISPOSITION, disposition.parse().expect("the name is plain ASCII")),
    ]);
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guests_name_chooses_neither_a_path_nor_a_header() {
        for (name, kind, suggested) in [
            ("fstab", "file", "fstab"),
            (r#"..\\..\\x"; y=\x0d"#, "file", "__..__x___y__x0d"),
            (".bashrc", "file", "bashrc"),
            ("...", "directory", "file.tar"),
        ] {
            assert_eq!(
                file_name(&BackupFile {
                    name: name.to_owned(),
                    kind: kind.to_owned(),
                    ..BackupFile::default()
                }),
                suggested
            );
        }
    }
}
