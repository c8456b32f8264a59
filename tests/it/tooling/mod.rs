//! The developers' tools: `muster-devcluster`, `deploy/test.sh` and `.ci/run`.

mod devcluster;
mod test_command;
