//! The images that a plan adds, removes and uses.

use crate::{
    calls::{Call, MasterCall},
    edit::Edit,
    names::OsName,
    ops::Plan,
    os_image::OsImage,
    params::HvParams,
};

impl Plan {
    pub(crate) fn new_images(&self) -> impl Iterator<Item = &OsImage> {
        self.edits
            .iter()
            .filter_map(|edit| if let Edit::ImagePut { image } = edit { Some(image) } else { None })
    }

    pub(crate) fn removed_image(&self) -> Option<&OsName> {
        self.edits
            .iter()
            .find_map(|edit| if let Edit::ImageRemove { image } = edit { Some(image) } else { None })
    }

    /// Whether it installs an image, or leaves it in a drive.
    pub(crate) fn uses_image(&self, name: &OsName) -> bool {
        let fetches = |call: &Call| matches!(call, Call::Master(MasterCall::ImageFetch { image, .. }) if image.name == *name);
        self.steps.iter().any(|step| fetches(&step.call))
            || self
                .claims()
                .any(|it| HvParams::CDROMS.iter().any(|drive| it.params.hv.get(drive) == Some(name.as_str())))
    }
}
