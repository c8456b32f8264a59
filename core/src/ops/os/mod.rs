//! Operations on uploaded images and on the defaults of OS definitions.

pub(super) mod add;
pub(super) mod capture;
pub(super) mod disk_upload;
pub(super) mod iso;
pub(super) mod modify;
pub(super) mod params;
pub(super) mod remove;
mod unused_uploads;
mod uses;
