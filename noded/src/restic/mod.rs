//! restic's directories on a node, and its messages. `backup::offsite` runs it.

mod messages;
mod workspace;

pub(crate) use self::{
    messages::{Cause, Messages},
    workspace::{DISKS, Workspace, detach},
};
