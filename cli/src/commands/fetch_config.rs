//! `gnt-backup fetch-config`: reads a cluster's configuration from a remote, before there is a master.

use std::{
    collections::BTreeSet,
    io::{self, IsTerminal},
    process::Stdio,
    time::Duration,
};

use muster_core::{
    hooks::timestamp,
    offsite::{Catalog, SnapshotId},
};
use tokio::{process::Command, time::timeout};

use crate::{exit::Failure, output::note};

/// The first run on a large repository reads all its snapshots, or its whole index.
const LIMIT: Duration = Duration::from_secs(3600);

/// Runs restic, and returns its output if that is piped. Its errors and its questions go to the user.
async fn restic(words: &[&str], stdout: Stdio) -> Result<String, Failure> {
    let failed = |why: String| Failure::Refused(format!("restic {} failed: {why}", words[0]));
    let mut command = Command::new("restic");
    command.arg("--no-lock").args(words).stdout(stdout).kill_on_drop(true);
    let child = command.spawn().map_err(|error| failed(format!("{error}; is restic installed?")))?;
    let ended = timeout(LIMIT, child.wait_with_output())
        .await
        .map_err(|_| failed("it has not ended within an hour".to_owned()))?;
    let output = ended.map_err(|error| failed(error.to_string()))?;
    if !output.status.success() {
        return Err(failed(output.status.to_string()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

pub(super) async fn run(cluster: &str) -> Result<(), Failure> {
    if io::stdout().is_terminal() {
        return Err(Failure::Usage(
            "the output is an archive: redirect it to a file, or pipe it to tar -x".to_owned(),
        ));
    }
    let names = restic(&["list", "snapshots"], Stdio::piped()).await?;
    let files =
        BTreeSet::from_iter(names.lines().filter_map(|name| SnapshotId::try_from(name.to_owned()).ok()));
    let catalog = Catalog::parse(&restic(&["snapshots", "--json"], Stdio::piped()).await?)
        .map_err(|error| Failure::Refused(format!("restic printed an invalid list of snapshots: {error}")))?;
    let unread = catalog.unread(&files).len();
    if unread > 0 {
        note(&format!(
            "warning: {unread} of the remote's snapshots cannot be read, so it may have a newer configuration"
        ));
    }
    let saved = catalog.configuration(cluster).map_err(Failure::Refused)?;
    let label = &saved.label;
    note(&format!(
        "the configuration of cluster {} ({}) is from {}",
        label.name,
        label.cluster,
        timestamp(label.created_ms)
    ));
    restic(&["dump", saved.snapshot.as_str(), "configuration.tar"], Stdio::inherit()).await.map(drop)
}
