//! The console's routes. The router answers nothing else, and a test has an access rule for each.

use std::sync::LazyLock;

use http::Method;

use super::actions;
use crate::rapi::is_at;

/// Paths below `/console`, apart from those of actions. `*` is a name, and `**` a path.
const GET: &[&str] = &[
    "",
    "access",
    "assets/*/*",
    "audit",
    "audit.csv",
    "backups",
    "backups/*",
    "backups/*/download",
    "backups/*/files",
    "balance",
    "batch",
    "deferred",
    "firewall",
    "firewall/*",
    "trash",
    "help/**",
    "hooks",
    "hooks/explain",
    "hooks/runs",
    "images",
    "import-ova",
    "instances",
    "instances/*",
    "instances/*/screen",
    "instances/*/screen/socket",
    "instances/*/terminal",
    "instances/*/terminal/socket",
    "jobs",
    "jobs/*",
    "jobs/*/approval",
    "jobs/*/cancel",
    "live",
    "login",
    "maintenance",
    "manual/**",
    "networks",
    "networks/*",
    "nodes",
    "nodes/*",
    "notifications",
    "pools",
    "pools/*",
    "problems",
    "projects",
    "projects/*",
    "search",
    "second-factor",
    "silence",
    "sso",
    "sso/callback",
    "target",
    "upload-image",
    "vendor/**",
];
const POST: &[&str] = &[
    "balance",
    "end-sessions",
    "import-ova",
    "instances/*/terminal",
    "jobs/*/approval",
    "jobs/*/cancel",
    "jobs/*/retry",
    "login",
    "logout",
    "remove-target",
    "silence",
    "target",
    "test-target",
    "unsilence",
    "upload-image",
    "watcher",
];

/// Each route's method, and its path below `/console`.
pub(crate) static ROUTES: LazyLock<Vec<(Method, String)>> = LazyLock::new(|| {
    let of_method = |(method, paths): (Method, &'static [&str])| {
        paths
            .iter()
            .map(|path| (*path).to_owned())
            .chain(actions::paths())
            .map(move |path| (method.clone(), path))
    };
    [(Method::GET, GET), (Method::POST, POST)].into_iter().flat_map(of_method).collect()
});

pub(super) fn exists(method: &Method, path: &[&str]) -> bool {
    ROUTES.iter().filter(|(known, _)| known == method).any(|(_, pattern)| match pattern.strip_suffix("/**") {
        Some(first) => path.first() == Some(&first),
        None => is_at(pattern, path),
    })
}
