//! OP_OS_MODIFY: changes the defaults for the instances of an OS definition.

/// The operation that changes the defaults of an OS definition, or of one of its variants.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OsModify {
    pub os: OsName,
    pub hv: ParamChange<HvParams>,
    pub os_params: ParamChange<OsParams>,
}
