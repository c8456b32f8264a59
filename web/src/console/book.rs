//! Serves the built manual from the package's directory. It is optional, and is looked for at each request.

use std::{fmt::Write, fs, io, path::PathBuf};

use base64::{Engine, engine::general_purpose::STANDARD};
use http::{HeaderValue, Response, StatusCode, header};
use sha2::{Digest, Sha256};
use tokio::task::spawn_blocking;

use super::{
    assets::{CSS, JAVASCRIPT},
    ui::redirect,
};
use crate::answer::{Body, Refusal, whole};

const HTML: &str = "text/html; charset=utf-8";
/// The kinds of files in a book. No others are served.
const KINDS: [(&str, &str); 5] =
    [(".html", HTML), (".css", CSS), (".js", JAVASCRIPT), (".svg", "image/svg+xml"), (".png", "image/png")];

/// The directory of the book.
pub(super) struct Book(pub(super) PathBuf);

impl Book {
    /// Returns the URL of a page, given by its path below `docs` without the extension, if the book has it.
    pub(super) fn address_of(&self, page: &str) -> Option<String> {
        let file = format!("docs/{page}.html");
        self.0.join(&file).is_file().then(|| format!("/console/manual/{file}"))
    }

    /// Answers a request for a path below `/console/manual`.
    pub(super) async fn file(self, path: &[&str]) -> Result<Response<Body>, Refusal> {
        if path.is_empty() {
            return Ok(redirect("/console/manual/docs/README.html", None));
        }
        let path = path.join("/");
        let read = spawn_blocking(move || self.read(&path)).await.unwrap_or_else(|error| Err(error.into()));
        let (kind, content) = read.map_err(|error| {
            if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) {
                let why = "the manual has no such page, or is not installed in the manual_dir of web.toml";
                return Refusal::new(StatusCode::NOT_FOUND, why);
            }
            Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, format!("cannot read the manual: {error}"))
        })?;
        let page = if kind == HTML { String::from_utf8_lossy(&content) } else { "".into() };
        let policy = HeaderValue::from_str(&policy(&page)).expect("a policy is ASCII");
        let mut response = whole(kind, content);
        response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, policy);
        response
            .headers_mut()
            .insert(header::CACHE_CONTROL, HeaderValue::from_static("private, max-age=600"));
        Ok(response)
    }

    fn read(&self, path: &str) -> io::Result<(&'static str, Vec<u8>)> {
        let is_below = path.split('/').all(|part| !part.is_empty() && !part.starts_with('.'));
        match KINDS.into_iter().find(|(extension, _)| path.ends_with(extension)) {
            Some((_, kind)) if is_below => Ok((kind, fs::read(self.0.join(path))?)),
            Some(_) | None => Err(io::ErrorKind::NotFound.into()),
        }
    }
}

/// Returns the content security policy of a page. The book shares the console's origin and shows search terms from its
/// URL, so only the inline scripts that the file itself has may run, and none may send a request or a form.
fn policy(page: &str) -> String {
    let mut hashes = String::new();
    for rest in page.split("<script>").skip(1) {
        if let Some((script, _)) = rest.split_once("</script>") {
            let hash = STANDARD.encode(Sha256::digest(script));
            write!(hashes, " 'sha256-{hash}'").expect("a string takes everything");
        }
    }
    format!(
        "default-src 'none'; script-src 'self'{hashes}; style-src 'self' 'unsafe-inline'; img-src 'self' data:; \
         form-action 'none'; frame-ancestors 'none'; base-uri 'none'"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_files_of_a_book_below_the_directory_are_served() {
        let top = tempfile::tempdir().unwrap();
        fs::create_dir_all(top.path().join("html/docs")).unwrap();
        for file in ["outside.html", "html/docs/a.html", "html/key.pem"] {
            fs::write(top.path().join(file), file).unwrap();
        }
        let book = Book(top.path().join("html"));
        assert_eq!(book.read("docs/a.html").unwrap(), (HTML, b"html/docs/a.html".to_vec()));
        let absolute = format!("{}/outside.html", top.path().display());
        for path in ["../outside.html", "docs/../../outside.html", &absolute, "key.pem", "docs", "b.html"] {
            assert_eq!(book.read(path).unwrap_err().kind(), io::ErrorKind::NotFound, "{path}");
        }
        assert_eq!(book.address_of("a").as_deref(), Some("/console/manual/docs/a.html"));
        assert_eq!(book.address_of("b"), None);
    }
}
