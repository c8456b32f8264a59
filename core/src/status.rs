//! An instance's status: the run state that its nodes observe, compared with the desired state.

use crate::model::Instance;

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
pub fn status_of(instance: &Instance, seen: ObservedInstance) -> &'static str {
    match instance_status(instance.up, seen) {
        "ADMIN_down" if instance.offline => "ADMIN_offline",
        status => status,
    }
}

/// The status that lists show, in Ganeti's words.
pub fn instance_status(up_wanted: bool, seen: ObservedInstance) -> &'static str {
    if seen.elsewhere {
        return "ERROR_wrongnode";
    }
    if seen.primary_offline {
        return "ERROR_nodeoffline";
    }
    if !seen.primary_known {
        return "ERROR_nodedown";
    }
    match seen.on_primary {
        ObservedGuest::Running | ObservedGuest::Paused if !up_wanted => "ERROR_up",
        ObservedGuest::Running => "running",
        ObservedGuest::Paused => "paused",
        // How it ended does not matter any more once it is wanted down.
        ObservedGuest::Absent | ObservedGuest::ShutDown | ObservedGuest::Crashed if !up_wanted => {
            "ADMIN_down"
        }
        ObservedGuest::Absent => "ERROR_down",
        ObservedGuest::ShutDown => "USER_down",
        ObservedGuest::Crashed => "ERROR_crashed",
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
        assert_eq!(status_of(&instance, seen(ObservedGuest::Absent)), "ADMIN_offline");
        assert_eq!(status_of(&instance, seen(ObservedGuest::Running)), "ERROR_up");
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
            assert_eq!(instance_status(true, seen), wanted_up);
            assert_eq!(instance_status(false, seen), wanted_down);
            for up in [true, false] {
                assert_eq!(
                    instance_status(up, ObservedInstance { elsewhere: true, ..seen }),
                    "ERROR_wrongnode"
                );
                assert_eq!(
                    instance_status(up, ObservedInstance { primary_offline: true, ..seen }),
                    "ERROR_nodeoffline"
                );
                assert_eq!(
                    instance_status(up, ObservedInstance { primary_known: false, ..seen }),
                    "ERROR_nodedown"
                );
            }
        }
    }
}
