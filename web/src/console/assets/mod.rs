//! The embedded style sheets, scripts and icon. Browsers cache them; their URLs contain a digest of all of them, so that
//! scripts can import each other by name.

use std::sync::LazyLock;

use http::{HeaderValue, Response, header};
use muster_host::hex_of;
use sha2::{Digest, Sha256};

use crate::answer::{Body, whole};

pub(crate) const CSS: &str = "text/css; charset=utf-8";
pub(crate) const JAVASCRIPT: &str = "text/javascript; charset=utf-8";

/// Name, content type and content.
const ASSETS: &[(&str, &str, &str)] = &[
    ("style.css", CSS, concat!(include_str!("style.css"), include_str!("charts.css"))),
    ("icon.svg", "image/svg+xml", include_str!("icon.svg")),
    ("script.js", JAVASCRIPT, include_str!("script.js")),
    ("patch.js", JAVASCRIPT, include_str!("patch.js")),
    ("lists.js", JAVASCRIPT, include_str!("lists.js")),
    ("transfer.js", JAVASCRIPT, include_str!("transfer.js")),
    ("ova.js", JAVASCRIPT, include_str!("ova.js")),
    ("tar.js", JAVASCRIPT, include_str!("tar.js")),
    ("upload.js", JAVASCRIPT, include_str!("upload.js")),
    ("viewer.js", JAVASCRIPT, include_str!("viewer.js")),
    ("screen.js", JAVASCRIPT, include_str!("screen.js")),
    ("terminal.js", JAVASCRIPT, include_str!("terminal.js")),
];

static DIGEST: LazyLock<String> = LazyLock::new(|| {
    hex_of(
        &ASSETS.iter().fold(Sha256::new(), |digest, (_, _, content)| digest.chain_update(content)).finalize()
            [..6],
    )
});

pub(crate) fn address(name: &str) -> String {
    format!("/console/assets/{}/{name}", *DIGEST)
}

pub(crate) fn find(name: &str) -> Option<Response<Body>> {
    let (_, kind, content) = ASSETS.iter().find(|(known, ..)| *known == name)?;
    let mut response = whole(kind, *content);
    let keep = HeaderValue::from_static("public, max-age=31536000, immutable");
    response.headers_mut().insert(header::CACHE_CONTROL, keep);
    Some(response)
}
