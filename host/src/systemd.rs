//! Notifications to systemd (`sd_notify`). They have no effect outside a unit of `Type=notify`.

use sd_notify::NotifyState;

/// Reports that the daemon accepts requests.
pub fn notify_ready() {
    notify(NotifyState::Ready);
}

/// Sets the line that `systemctl status` shows.
pub fn notify_status(text: &str) {
    // A line break would start another notification.
    notify(NotifyState::Status(&text.replace('\n', " ")));
}

/// Whether systemd is this host's init system.
pub fn is_booted() -> bool {
    sd_notify::booted().unwrap_or(false)
}

fn notify(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "could not notify systemd");
    }
}
