//! OS parameters (`-O`). They have no table: each OS definition lists its own.

use serde::{Deserialize, Serialize, Serializer};

use super::{Overrides, ParamDef, ParamError, ParamSet, shown};

/// The text that replaces a value which must not be shown, as in Ganeti.
pub const REDACTED: &str = "<redacted>";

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

/// The family of private OS parameters, whose values reach only the store and the definition's scripts.
#[derive(Debug, Clone, Copy)]
pub enum PrivateOsParams {}

impl ParamSet for PrivateOsParams {
    const KIND: &'static str = "private OS";
    const IS_PRIVATE: bool = true;

    fn def(_name: &str) -> Option<&'static ParamDef> {
        None
    }

    /// Omits the name from an error: after an unescaped comma, it is the rest of a value.
    fn expand(name: &str) -> Result<Vec<String>, ParamError> {
        OsParams::expand(name).map_err(|_| ParamError::private_list(Self::KIND))
    }

    fn canonical(name: &str, value: &str) -> Result<String, ParamError> {
        OsParams::canonical(name, value).map_err(|_| {
            let accepted = format!("at most {VALUE_BYTES_MAX} bytes of text without control characters");
            ParamError::value(Self::KIND, name, REDACTED, &accepted)
        })
    }
}

/// Secret OS parameters, which exist only in memory. They are serialized with [`REDACTED`] for each value, so a job that
/// was read back from the store has lost them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct SecretOsParams(pub Overrides<PrivateOsParams>);

impl SecretOsParams {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Refuses parameters whose values were lost.
    pub fn check_present(&self) -> Result<(), ParamError> {
        match self.0.iter().find(|(_, value)| *value == REDACTED) {
            Some((name, _)) => Err(ParamError(format!(
                "the value of secret OS parameter {name} is not stored, and was lost when the master changed or \
                 restarted: submit the operation again"
            ))),
            None => Ok(()),
        }
    }
}

impl Serialize for SecretOsParams {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.redacted().serialize(serializer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::params::ParamChange;

    #[test]
    fn private_values_stay_out_of_errors_and_formatted_output() {
        let parse = ParamChange::<PrivateOsParams>::parse;
        let change = parse("password=hunter2,-old").unwrap();
        assert_eq!(change.get("password"), Some("hunter2"));
        let errors = ["password=a,hunter2!", "password=hunter2\u{7}", "=hunter2", "a=hunter2,a=b"];
        let errors = errors.map(|list| parse(list).unwrap_err().0);
        for text in errors.into_iter().chain([format!("{change} {change:?}")]) {
            assert!(!text.contains("hunter2"), "{text}");
        }
    }

    #[test]
    fn secret_values_do_not_survive_serialization() {
        let secret = SecretOsParams(Overrides::from_pairs([("password", "hunter2")]).unwrap());
        assert_eq!(secret.check_present(), Ok(()));
        let stored = serde_json::to_string(&secret).unwrap();
        assert_eq!(stored, r#"{"password":"<redacted>"}"#);
        let error = serde_json::from_str::<SecretOsParams>(&stored).unwrap().check_present().unwrap_err();
        assert!(error.0.contains("secret OS parameter password is not stored"), "{error}");
    }
}
