//! The last listing of each followed remote. A new master makes its own.

use std::{collections::BTreeMap, sync::Mutex};

use muster_core::{backup_health::standbys::Poll, names::RemoteName};

pub(crate) type Polls = Mutex<BTreeMap<RemoteName, Poll>>;
