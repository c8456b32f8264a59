//! Limits the sessions on guests' serial consoles and screens.

use std::sync::{Arc, Mutex};

use muster_host::lock;
use uuid::Uuid;

/// The viewers of one screen. Each costs the guest's QEMU a copy of the frame buffer.
const SCREENS_PER_GUEST_MAX: usize = 8;
/// The viewers of all screens. Each can hold about 1 MiB in this daemon.
const SCREENS_MAX: usize = 128;

/// The device of a guest that a session is connected to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Device {
    Serial,
    Screen,
}

/// The reason why no further session can be opened.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SessionLimit {
    #[error("the console of guest {0} is already in use")]
    Serial(Uuid),
    #[error("the screen of guest {0} already has {SCREENS_PER_GUEST_MAX} viewers: close one of them")]
    Screen(Uuid),
    #[error("the guests of this node already have {SCREENS_MAX} screen viewers: close one of them")]
    Node,
}

/// The open sessions.
#[derive(Debug, Default)]
pub(crate) struct ConsoleSessions(Mutex<Vec<(Device, Uuid)>>);

/// An open session, released on drop.
#[derive(Debug)]
pub(crate) struct ConsoleSession {
    sessions: Arc<ConsoleSessions>,
    key: (Device, Uuid),
}

impl ConsoleSessions {
    pub(crate) fn take(
        self: &Arc<Self>,
        device: Device,
        instance: Uuid,
    ) -> Result<ConsoleSession, SessionLimit> {
        let key = (device, instance);
        let mut open = lock(&self.0);
        let of_guest = open.iter().filter(|other| **other == key).count();
        let of_node = open.iter().filter(|(other, _)| *other == device).count();
        match device {
            Device::Serial if of_guest > 0 => Err(SessionLimit::Serial(instance)),
            Device::Screen if of_guest >= SCREENS_PER_GUEST_MAX => Err(SessionLimit::Screen(instance)),
            Device::Screen if of_node >= SCREENS_MAX => Err(SessionLimit::Node),
            Device::Serial | Device::Screen => {
                open.push(key);
                Ok(ConsoleSession { sessions: Arc::clone(self), key })
            }
        }
    }
}

impl Drop for ConsoleSession {
    fn drop(&mut self) {
        let mut open = lock(&self.sessions.0);
        if let Some(index) = open.iter().position(|key| *key == self.key) {
            open.swap_remove(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn screens_are_limited_per_guest_and_per_node() {
        let sessions = Arc::new(ConsoleSessions::default());
        let take = |device, guest: usize| sessions.take(device, Uuid::from_u128(guest.try_into().unwrap()));
        let mut open: Vec<_> =
            (0..SCREENS_MAX).map(|n| take(Device::Screen, n / SCREENS_PER_GUEST_MAX).unwrap()).collect();
        assert_eq!(take(Device::Screen, 0).unwrap_err(), SessionLimit::Screen(Uuid::nil()));
        assert_eq!(take(Device::Screen, 999).unwrap_err(), SessionLimit::Node);
        let _serial = take(Device::Serial, 0).unwrap();
        assert_eq!(take(Device::Serial, 0).unwrap_err(), SessionLimit::Serial(Uuid::nil()));
        open.remove(0);
        let _viewer = take(Device::Screen, 0).unwrap();
        assert!(take(Device::Screen, 0).is_err(), "one release frees one place");
    }
}
