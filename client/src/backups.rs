//! The order and the state of listed backups, as the master's catalogue has them.

use muster_core::backup_state::State;
use muster_proto::v1::ExportInfo;

/// Returns a key that sorts the backups of an instance from the oldest.
pub fn age(export: &ExportInfo) -> (u64, Option<u32>) {
    (export.sequence, export.generation.as_ref().map(|it| it.number))
}

/// Whether a restore would consider a backup without being told to.
pub fn is_usable(export: &ExportInfo) -> bool {
    !export.missing && !State::parse(&export.state).is_some_and(State::is_worthless)
}
