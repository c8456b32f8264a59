//! Converts records of format 1 (release 8560023) to format 3, whose instances have lists of disks and NICs, and parameters.
//!
//! A record that lacks an expected part is passed on, and rejected when it is decoded.

mod call;
mod cluster;
mod job;
mod model;
mod operation;

use serde_json::Value;

use super::{
    super::{keys, value::ValueError},
    json::convert_data,
};

pub(super) fn convert(key: &str, text: &str) -> Result<String, ValueError> {
    let convert: fn(&mut Value) = match key {
        keys::CLUSTER => cluster::convert,
        _ if key.starts_with(keys::INSTANCE) => model::instance,
        _ if key.starts_with(keys::EXPORT) => model::export,
        _ if key.starts_with(keys::CLEANUP) => call::cleanup,
        _ if key.starts_with(keys::JOB) => job::convert,
        _ => return Ok(text.to_owned()),
    };
    convert_data(key, text, convert)
}
