//! `DIR/env`, which a shell sources to use the cluster, and `DIR/bin`, which links to the commands.

use std::fs;
use std::io;
use std::os::unix::fs::symlink;

use crate::error::DevclusterError;
use crate::layout::Layout;
use crate::process::program;

/// The operator's program and the names it is called by.
const GNT_NAMES: [&str; 19] = [
    "gnt",
    "gnt-cluster",
    "gnt-node",
    "gnt-instance",
    "gnt-os",
    "gnt-backup",
    "gnt-job",
    "gnt-filter",
    "gnt-hooks",
    "gnt-group",
    "gnt-network",
    "gnt-storage",
    "gnt-web",
    "gnt-firewall",
    "gnt-project",
    "gnt-user",
    "gnt-grant",
    "gnt-token",
    "gnt-trash",
];
const OTHER_PROGRAMS: [&str; 5] =
    ["muster-devcluster", "muster-masterd", "muster-noded", "muster-hooksrv", "muster-web"];

/// Writes the file and makes the links.
pub(super) fn write(layout: &Layout, masters: u32) -> Result<(), DevclusterError> {
    let bin = layout.bin();
    fs::create_dir_all(&bin).map_err(DevclusterError::file("create", &bin))?;
    let gnt = GNT_NAMES.iter().map(|name| (*name, "gnt"));
    for (name, target) in gnt.chain(OTHER_PROGRAMS.iter().map(|name| (*name, *name))) {
        let link = bin.join(name);
        match fs::remove_file(&link) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(DevclusterError::File { what: "replace", path: link, source: error });
            }
            Ok(()) | Err(_) => {}
        }
        symlink(program(target)?, &link).map_err(DevclusterError::file("create the symlink", link))?;
    }
    let path = layout.dir().join("env");
    fs::write(&path, text(layout, masters)).map_err(DevclusterError::file("write", path))
}

fn text(layout: &Layout, masters: u32) -> String {
    let quoted = |path: &std::path::Path| quote(&path.display().to_string());
    // Whichever is the master.
    let sockets = (1..=masters).map(|number| layout.master_socket(number).display().to_string());
    let sockets = sockets.collect::<Vec<_>>().join(",");
    format!(
        "# Read this file into a shell: . {}\n\
         export MUSTER_DIR={}\n\
         export MUSTER_SOCKET={}\n\
         export PATH={}:\"$PATH\"\n",
        quoted(&layout.dir().join("env")),
        quoted(layout.dir()),
        quote(&sockets),
        quoted(&layout.bin()),
    )
}

/// A word for the shell.
fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_survive_the_shell() {
        assert_eq!(quote("/tmp/a b"), "'/tmp/a b'");
        assert_eq!(quote("/tmp/it's"), r"'/tmp/it'\''s'");
    }
}
