//! Static assets: the style sheet, the script and the icon. Browsers cache them; the URL contains a digest, so it changes with the
//! content.

use std::sync::LazyLock;

use http::{HeaderValue, Response, header};
use muster_host::hex_of;
use sha2::{Digest, Sha256};

use crate::answer::{Body, whole};

/// A static file embedded in the program.
pub(crate) struct Asset {
    name: &'static str,
    kind: &'static str,
    content: &'static str,
    digest: LazyLock<String>,
}

macro_rules! asset {
    ($name:literal, $kind:literal) => {
        Asset {
            name: $name,
            kind: $kind,
            content: include_str!($name),
            digest: LazyLock::new(|| hex_of(&Sha256::digest(include_str!($name))[..6])),
        }
    };
}

pub(crate) static STYLE: Asset = asset!("style.css", "text/css; charset=utf-8");
pub(crate) static SCRIPT: Asset = asset!("script.js", "text/javascript; charset=utf-8");
pub(crate) static ICON: Asset = asset!("icon.svg", "image/svg+xml");

impl Asset {
    pub(crate) fn address(&self) -> String {
        format!("/console/{}?{}", self.name, *self.digest)
    }
}

pub(crate) fn find(name: &str) -> Option<Response<Body>> {
    let asset = [&STYLE, &SCRIPT, &ICON].into_iter().find(|asset| asset.name == name)?;
    let mut response = whole(asset.kind, asset.content);
    let keep = HeaderValue::from_static("public, max-age=31536000, immutable");
    response.headers_mut().insert(header::CACHE_CONTROL, keep);
    Some(response)
}
