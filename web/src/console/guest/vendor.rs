//! Serves noVNC and xterm.js from the directories of Debian's packages. Both are optional, and are looked for at each request.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use http::{HeaderValue, Response, StatusCode, header};
use serde_json::json;
use tokio::task::spawn_blocking;

use super::Device;
use crate::{
    answer::{Body, Refusal, whole},
    console::assets::{CSS, JAVASCRIPT},
};

/// The directories of the two libraries.
pub(crate) struct Vendor {
    pub(super) novnc: PathBuf,
    pub(super) xterm: PathBuf,
}

impl Vendor {
    /// Whether the library that shows a device is installed.
    pub(super) fn supports(&self, device: Device) -> bool {
        match device {
            Device::Screen => self.novnc.join("core/rfb.js").is_file(),
            Device::Serial => self.xterm.join("lib/xterm.js").is_file(),
        }
    }

    pub(crate) async fn file(self, path: &[&str]) -> Result<Response<Body>, Refusal> {
        let path = path.join("/");
        let read = spawn_blocking(move || self.read(&path)).await.unwrap_or_else(|error| Err(error.into()));
        let (kind, content) = read.map_err(|error| {
            if error.kind() == io::ErrorKind::NotFound {
                return Refusal::not_found();
            }
            Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, format!("cannot read the library: {error}"))
        })?;
        let mut response = whole(kind, content);
        response
            .headers_mut()
            .insert(header::CACHE_CONTROL, HeaderValue::from_static("private, max-age=600"));
        Ok(response)
    }

    fn read(&self, path: &str) -> io::Result<(&'static str, String)> {
        let is_script = |file: &str| {
            file.ends_with(".js") && file.split('/').all(|it| !it.is_empty() && !it.starts_with('.'))
        };
        match (path, path.strip_prefix("novnc/")) {
            (_, Some(file)) if is_script(file) => {
                Ok((JAVASCRIPT, fs::read_to_string(self.novnc.join(file))?))
            }
            ("xterm.js", _) => {
                Ok((JAVASCRIPT, format!("export default {{\n{}}};\n", modules(&self.xterm.join("lib"), "")?)))
            }
            ("xterm.css", _) => {
                let read = |file| fs::read_to_string(self.xterm.join(file));
                Ok((CSS, read("css/xterm.css").or_else(|_| read("lib/xterm.css"))?))
            }
            _ => Err(io::ErrorKind::NotFound.into()),
        }
    }
}

/// Wraps each CommonJS module below a directory in a function, for the loader in `terminal.js`.
///
/// Debian 12 has no bundle that a browser can load: the one in `libjs-xterm` is a stub that calls `require`. In Debian 13
/// there is a single module.
fn modules(directory: &Path, prefix: &str) -> io::Result<String> {
    let mut wrapped = String::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = format!("{prefix}/{}", entry.file_name().to_string_lossy());
        if entry.file_type()?.is_dir() {
            wrapped += &modules(&entry.path(), &name)?;
        } else if let Some(module) = name.strip_suffix(".js").filter(|it| !it.ends_with(".test")) {
            let source = fs::read_to_string(entry.path())?;
            wrapped += &format!("{}: function (module, exports, require) {{\n{source}\n}},\n", json!(module));
        }
    }
    Ok(wrapped)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_scripts_below_the_directory_are_served() {
        let top = tempfile::tempdir().unwrap();
        fs::create_dir_all(top.path().join("novnc/core")).unwrap();
        for file in ["outside.js", "novnc/core/rfb.js", "novnc/vnc.html"] {
            fs::write(top.path().join(file), file).unwrap();
        }
        let vendor = Vendor { novnc: top.path().join("novnc"), xterm: top.path().join("none") };
        assert_eq!(vendor.read("novnc/core/rfb.js").unwrap().1, "novnc/core/rfb.js");
        let absolute = format!("novnc/{}/outside.js", top.path().display());
        for path in
            ["novnc/../outside.js", "novnc/core/../../outside.js", &absolute, "novnc/vnc.html", "xterm.js"]
        {
            assert_eq!(vendor.read(path).unwrap_err().kind(), io::ErrorKind::NotFound, "{path}");
        }
    }
}
