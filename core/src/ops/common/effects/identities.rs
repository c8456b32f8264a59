//! The identities of the data that a plan uses. Unlike a name, an identity never passes to other data.

use std::collections::BTreeSet;

use super::calls::{Action, End, actions};
use crate::{
    calls::{Call, NodeCall},
    ops::Plan,
};

impl Plan {
    /// Identifies the volumes, backups and images that it copies, overwrites or deletes.
    pub(crate) fn data_identities(&self) -> BTreeSet<String> {
        let mut found = BTreeSet::new();
        let calls =
            self.steps.iter().map(|step| &step.call).chain(self.cleanups.iter().map(|(call, _)| call));
        for call in calls {
            // No action names the image that is removed.
            if let Call::Node(_, NodeCall::ImageRemove { image }) = call {
                found.insert(image.to_string());
            }
            found.extend(actions(call).iter().flat_map(ends).filter_map(identity));
        }
        found
    }
}

fn ends<'a>(action: &Action<'a>) -> Vec<End<'a>> {
    match action {
        Action::Erase(volume) | Action::Delete(volume) => vec![End::Volume(*volume)],
        Action::Copy(from, to) => vec![*from, *to],
        Action::Adopt(_, volume) | Action::Discard(_, volume) => vec![End::Volume(volume.name)],
        Action::DeleteBackup(backup) => vec![*backup],
        // The effects of a remote's task have the IDs of its backups.
        Action::Remote(..)
        | Action::StartGuest(..)
        | Action::StopGuest(..)
        | Action::RebootGuest(..)
        | Action::AdjustGuest(..)
        | Action::Mirror(_)
        | Action::PowerOff(_)
        | Action::Pair(..)
        | Action::Other(..)
        | Action::Install(..)
        | Action::Support => Vec::new(),
    }
}

fn identity(end: End<'_>) -> Option<String> {
    match end {
        End::Volume(uuid) | End::Export(uuid) => Some(uuid.to_string()),
        End::Generation(directory, name) => Some(format!("{directory}/{name}")),
        End::Image(image) => Some(image.uuid.to_string()),
        End::Outside => None,
    }
}
