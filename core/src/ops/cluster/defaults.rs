//! Changes of the cluster's parameter defaults and instance policy, at init and later.

use serde::{Deserialize, Serialize};

use crate::{
    ipolicy::PolicyChange,
    params::{BeParams, DiskParams, HvParams, NicParams, ParamChange},
};

/// A change of [`crate::model::Defaults`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DefaultsChange {
    #[serde(skip_serializing_if = "ParamChange::is_empty")]
    pub hv: ParamChange<HvParams>,
    #[serde(skip_serializing_if = "ParamChange::is_empty")]
    pub be: ParamChange<BeParams>,
    #[serde(skip_serializing_if = "ParamChange::is_empty")]
    pub nic: ParamChange<NicParams>,
    #[serde(skip_serializing_if = "ParamChange::is_empty")]
    pub disk: ParamChange<DiskParams>,
    #[serde(skip_serializing_if = "PolicyChange::is_empty")]
    pub ipolicy: PolicyChange,
}

impl DefaultsChange {
    pub fn is_empty(&self) -> bool {
        *self == DefaultsChange::default()
    }
}
