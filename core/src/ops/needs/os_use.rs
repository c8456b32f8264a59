//! The use that an operation makes of an OS definition, which admission compares with the nodes' definitions.

use std::collections::BTreeSet;

use crate::{
    model::{Cluster, Instance},
    names::{NodeName, OsName},
    params::{OsParams, ParamChange, PrivateOsParams, RESET, SecretOsParams},
};

/// The nodes whose definition counts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OsNodes {
    Named(NodeName),
    /// The one that placement will choose.
    Chosen,
    All,
}

/// The use that an operation makes of an OS definition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OsUse {
    pub os: OsName,
    /// Whether the node must have a valid definition. Otherwise it is checked only if the node has it.
    pub is_required: bool,
    /// The variant that the definition must list.
    pub variant: Option<String>,
    /// The parameters that it must list.
    pub params: BTreeSet<String>,
    /// The names of the private and secret parameters that it must list.
    pub private: BTreeSet<String>,
    /// Whether the OS is an uploaded image, which needs no definition and takes no parameters.
    pub is_image: bool,
}

impl OsUse {
    /// Describes the use of an OS that is named in the operation.
    pub fn named(os: &OsName, force_variant: bool, change: &ParamChange<OsParams>) -> Self {
        let variant = os.variant().filter(|_| !force_variant).map(str::to_owned);
        let set = change.iter().filter(|(_, value)| *value != RESET);
        OsUse {
            os: os.clone(),
            is_required: false,
            variant,
            params: set.map(|(name, _)| name.to_owned()).collect(),
            private: BTreeSet::new(),
            is_image: false,
        }
    }

    /// Adds the names of the private and secret parameters that an operation sets.
    #[must_use]
    pub fn with_private(mut self, private: &ParamChange<PrivateOsParams>, secret: &SecretOsParams) -> Self {
        let set = private.iter().filter(|(_, value)| *value != RESET).chain(secret.0.iter());
        self.private.extend(set.map(|(name, _)| name.to_owned()));
        self
    }

    /// Notes whether the name means an image, which takes precedence over a definition.
    #[must_use]
    pub(in crate::ops) fn resolved(self, cluster: &Cluster) -> Self {
        OsUse { is_image: cluster.images.contains_key(&self.os.base()), ..self }
    }

    /// Describes the use of an instance's OS, which `new_os` replaces. Its present variant may have been forced.
    pub(in crate::ops) fn of(
        cluster: &Cluster,
        instance: &Instance,
        new_os: Option<&OsName>,
        force_variant: bool,
        change: &ParamChange<OsParams>,
        private: &ParamChange<PrivateOsParams>,
    ) -> Self {
        let os = new_os.unwrap_or(&instance.os);
        let mut used = OsUse::named(os, force_variant || *os == instance.os, change).resolved(cluster);
        used.is_image |= new_os.is_none() && instance.os_is_image;
        if os.base() != instance.os.base() && !os.is_none() {
            let kept = instance.params.os.iter().filter(|(name, _)| change.get(name).is_none());
            used.params.extend(kept.map(|(name, _)| name.to_owned()));
            let kept = instance.params.os_private.iter().filter(|(name, _)| private.get(name).is_none());
            used.private.extend(kept.map(|(name, _)| name.to_owned()));
        }
        used.with_private(private, &SecretOsParams::default())
    }

    pub fn needs_lists(&self) -> bool {
        self.variant.is_some() || !self.params.is_empty() || !self.private.is_empty()
    }
}
