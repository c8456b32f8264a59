//! OS parameters (`-O`). They have no table: each OS definition lists its own.

use super::{ParamDef, ParamError, ParamSet, shown};

const NAME_BYTES_MAX: usize = 64;
/// Room for an SSH public key.
const VALUE_BYTES_MAX: usize = 4096;

/// The family of OS parameters.
#[derive(Debug, Clone, Copy)]
pub enum OsParams {}

impl ParamSet for OsParams {
    const KIND: &'static str = "OS";

    fn def(_name: &str) -> Option<&'static ParamDef> {
        None
    }

    /// Lower-cases the name, because scripts see it in upper case, as `OSP_NAME`.
    fn expand(name: &str) -> Result<Vec<String>, ParamError> {
        let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b"_-".contains(&b);
        let starts_well = name.starts_with(|c: char| c.is_ascii_alphanumeric());
        if starts_well && name.len() <= NAME_BYTES_MAX && name.bytes().all(is_allowed) {
            return Ok(vec![name.to_ascii_lowercase()]);
        }
        Err(ParamError(format!(
            "invalid OS parameter name {}: expected at most {NAME_BYTES_MAX} letters, digits, hyphens and underscores",
            shown(name)
        )))
    }

    fn canonical(name: &str, value: &str) -> Result<String, ParamError> {
        if value.len() > VALUE_BYTES_MAX || value.contains(char::is_control) {
            let accepted = format!("at most {VALUE_BYTES_MAX} bytes of text without control characters");
            return Err(ParamError::value(Self::KIND, name, value, &accepted));
        }
        Ok(value.to_owned())
    }
}
