//! Asks a guest to release a device, and waits until QEMU has deleted it.

use std::time::Duration;

use tokio::{
    sync::broadcast::{Receiver, error::RecvError},
    time::{sleep, timeout},
};

use super::Devices;
use crate::{
    cancel::Cancel,
    hypervisor::{HotplugError, HypervisorError, hotplug_rules::RELEASE_TIMEOUT},
    qmp::{Event, QmpError, command},
};

pub(super) const DELETED: &str = "DEVICE_DELETED";
/// Interval between requests. A guest that is booting misses them.
const REQUEST_PERIOD: Duration = Duration::from_secs(3);

/// Removes the device with this id. `label` names it in errors.
pub(super) async fn release(
    devices: &Devices<'_>,
    id: &str,
    label: String,
    cancel: &Cancel,
) -> Result<(), HypervisorError> {
    let events = devices.client.events();
    let released = async {
        tokio::select! {
            () = deleted(events, id) => Ok(()),
            result = request_until_gone(devices, id) => result,
        }
    };
    tokio::select! {
        released = timeout(RELEASE_TIMEOUT, released) => match released {
            Ok(result) => result,
            Err(_) if devices.ids().await?.iter().all(|known| known != id) => Ok(()),
            Err(_) => Err(HotplugError::NotReleased { device: label }.into()),
        },
        () = cancel.told() => Err(HypervisorError::Cancelled(devices.guest.instance)),
    }
}

/// Waits for the event, which QEMU sends once the device has let go of its back end. Never ends if it was missed.
async fn deleted(mut events: Receiver<Event>, id: &str) {
    loop {
        match events.recv().await {
            Ok(event) if event.name == DELETED && event.data["device"] == id => return,
            Ok(_) | Err(RecvError::Lagged(_)) => {}
            Err(RecvError::Closed) => std::future::pending().await,
        }
    }
}

async fn request_until_gone(devices: &Devices<'_>, id: &str) -> Result<(), HypervisorError> {
    loop {
        let is_gone = match devices.client.run(command::device_del(id)).await {
            Ok(_) => false,
            Err(QmpError::Refused { class, .. }) if class == "DeviceNotFound" => true,
            Err(QmpError::Refused { description, .. }) if is_in_progress(&description) => false,
            Err(error) => {
                return Err(HypervisorError::Control {
                    instance: devices.guest.instance,
                    words: error.to_string(),
                });
            }
        };
        // The id disappears a moment before the event.
        sleep(REQUEST_PERIOD).await;
        if is_gone {
            return Ok(());
        }
    }
}

/// Whether QEMU refused a request only because it, or the guest, is working on an earlier one.
fn is_in_progress(description: &str) -> bool {
    ["already in the process of unplug", "guest is busy"].iter().any(|words| description.contains(words))
}
