//! An instance's status: the run state that its nodes observe, compared with the desired state.

use std::fmt;

use crate::model::Instance;

/// The status of an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InstanceStatus {
    Running,
    Paused,
    /// It is down, as it should be.
    AdminDown,
    /// It is down, and marked offline.
    AdminOffline,
    /// It should be up, but its own system has shut it down.
    UserDown,
    /// It is up, and should be down.
    ErrorUp,
    /// It is down, and should be up.
    ErrorDown,
    Crashed,
    /// It runs on a node other than its primary.
    WrongNode,
    /// The state of its primary node is unknown.
    NodeDown,
    /// Its primary node is marked offline.
    NodeOffline,
}

impl InstanceStatus {
    pub const ALL: [InstanceStatus; 11] = [
        Self::Running,
        Self::Paused,
        Self::AdminDown,
        Self::AdminOffline,
        Self::UserDown,
        Self::ErrorUp,
        Self::ErrorDown,
        Self::Crashed,
        Self::WrongNode,
        Self::NodeDown,
        Self::NodeOffline,
    ];

    /// Returns the keyword that lists, events and the APIs have. Most are Ganeti's.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::AdminDown => "ADMIN_down",
            Self::AdminOffline => "ADMIN_offline",
            Self::UserDown => "USER_down",
            Self::ErrorUp => "ERROR_up",
            Self::ErrorDown => "ERROR_down",
            Self::Crashed => "ERROR_crashed",
            Self::WrongNode => "ERROR_wrongnode",
            Self::NodeDown => "ERROR_nodedown",
            Self::NodeOffline => "ERROR_nodeoffline",
        }
    }

    /// Parses a keyword. `None` for one that only a newer master knows.
    pub fn parse(keyword: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|status| status.as_str() == keyword)
    }
}

impl fmt::Display for InstanceStatus {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

/// The state of an instance's guest, as its primary node reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ObservedGuest {
    Absent,
    Running,
    /// It is stopped in the middle.
    Paused,
    /// Its own system shut it down.
    ShutDown,
    /// It ended, and neither its system nor the node ended it.
    Crashed,
}

/// The currently known state of an instance's guest.
#[derive(Debug, Clone, Copy)]
pub struct ObservedInstance {
    /// Whether the primary is marked offline.
    pub primary_offline: bool,
    /// Whether the primary's state is known.
    pub primary_known: bool,
    pub on_primary: ObservedGuest,
    /// Whether the guest runs on another node.
    pub elsewhere: bool,
}

/// Returns an instance's status: that of [`instance_status`], or `ADMIN_offline` for one that is down and marked offline.
pub fn status_of(instance: &Instance, seen: ObservedInstance) -> InstanceStatus {
    let status = instance_status(instance.up, seen);
    if status == InstanceStatus::AdminDown && instance.offline {
        InstanceStatus::AdminOffline
    } else {
        status
    }
}

/// Compares the state of a guest with the desired one.
pub fn instance_status(up_wanted: bool, seen: ObservedInstance) -> InstanceStatus {
    if seen.elsewhere {
        return InstanceStatus::WrongNode;
    }
    if seen.primary_offline {
        return InstanceStatus::NodeOffline;
    }
    if !seen.primary_known {
        return InstanceStatus::NodeDown;
    }
    match seen.on_primary {
        ObservedGuest::Running | ObservedGuest::Paused if !up_wanted => InstanceStatus::ErrorUp,
        ObservedGuest::Running => InstanceStatus::Running,
        ObservedGuest::Paused => InstanceStatus::Paused,
        // How it ended does not matter any more once it is wanted down.
        ObservedGuest::Absent | ObservedGuest::ShutDown | ObservedGuest::Crashed if !up_wanted => {
            InstanceStatus::AdminDown
        }
        ObservedGuest::Absent => InstanceStatus::ErrorDown,
        ObservedGuest::ShutDown => InstanceStatus::UserDown,
        ObservedGuest::Crashed => InstanceStatus::Crashed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offline_instance_says_so_unless_there_is_an_error() {
        let mut instance = crate::ops::examples::cluster().instances.values().next().unwrap().clone();
        (instance.up, instance.offline) = (false, true);
        let seen = |on_primary| ObservedInstance {
            primary_offline: false,
            primary_known: true,
            on_primary,
            elsewhere: false,
        };
        assert_eq!(status_of(&instance, seen(ObservedGuest::Absent)).as_str(), "ADMIN_offline");
        assert_eq!(status_of(&instance, seen(ObservedGuest::Running)).as_str(), "ERROR_up");
    }

    #[test]
    fn keywords_are_parsed_as_they_are_written() {
        for status in InstanceStatus::ALL {
            assert_eq!(InstanceStatus::parse(&status.to_string()), Some(status));
        }
        assert_eq!(InstanceStatus::parse("ERROR_newer"), None);
    }

    #[test]
    fn every_combination_has_its_word() {
        let known = ObservedInstance {
            primary_offline: false,
            primary_known: true,
            on_primary: ObservedGuest::Absent,
            elsewhere: false,
        };
        for (on_primary, wanted_up, wanted_down) in [
            (ObservedGuest::Absent, "ERROR_down", "ADMIN_down"),
            (ObservedGuest::Running, "running", "ERROR_up"),
            (ObservedGuest::Paused, "paused", "ERROR_up"),
            (ObservedGuest::ShutDown, "USER_down", "ADMIN_down"),
            (ObservedGuest::Crashed, "ERROR_crashed", "ADMIN_down"),
        ] {
            let seen = ObservedInstance { on_primary, ..known };
            assert_eq!(instance_status(true, seen).as_str(), wanted_up);
            assert_eq!(instance_status(false, seen).as_str(), wanted_down);
            for up in [true, false] {
                assert_eq!(
                    instance_status(up, ObservedInstance { elsewhere: true, ..seen }).as_str(),
                    "ERROR_wrongnode"
                );
                assert_eq!(
                    instance_status(up, ObservedInstance { primary_offline: true, ..seen }).as_str(),
                    "ERROR_nodeoffline"
                );
                assert_eq!(
                    instance_status(up, ObservedInstance { primary_known: false, ..seen }).as_str(),
                    "ERROR_nodedown"
                );
            }
        }
    }
}
