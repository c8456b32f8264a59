//! Keeps the values of private and secret OS parameters out of usage errors, in which clap quotes what it refuses.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue};
use muster_core::params::REDACTED;

/// The common prefix of both flags, their abbreviations and most of their misspellings.
const FLAG_PREFIX: &[u8] = b"--os-parameters-";

/// Returns the indexes of the arguments that may hold a private value: all from such a flag up to the next flag, because
/// the shell splits a value with an unquoted space.
pub(super) fn private_indexes(argv: &[OsString]) -> Vec<usize> {
    let (mut indexes, mut is_value, mut is_after_value) = (Vec::new(), false, false);
    for (index, word) in argv.iter().map(|word| word.as_encoded_bytes()).enumerate() {
        let is_flag = word.starts_with(FLAG_PREFIX);
        let has_value = is_flag && word.contains(&b'=');
        is_after_value = has_value || is_value || (is_after_value && !word.starts_with(b"-"));
        is_value = is_flag && !has_value;
        if is_after_value {
            indexes.push(index);
        }
    }
    indexes
}

/// Replaces the private arguments that an error quotes.
pub(super) fn redacted(mut error: clap::Error, argv: &[OsString]) -> clap::Error {
    let private = private_indexes(argv).into_iter().filter_map(|index| argv[index].to_str());
    // clap quotes a value that is attached to its flag without the flag.
    let attached =
        |word: &'_ str, quoted: &str| word.split_once('=').is_some_and(|(_, value)| value == quoted);
    let private: Vec<&str> = private.collect();
    for kind in [ContextKind::InvalidValue, ContextKind::InvalidArg, ContextKind::InvalidSubcommand] {
        if let Some(ContextValue::String(quoted)) = error.get(kind)
            && !quoted.is_empty()
            && private.iter().any(|word| word == quoted || attached(word, quoted))
        {
            error.insert(kind, ContextValue::String(REDACTED.to_owned()));
        }
    }
    error
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStringExt;

    use super::super::{
        parse,
        tests::{refused, words},
    };

    #[test]
    fn usage_errors_do_not_repeat_private_values() {
        for (rest, expected) in [
            ("reinstall web1 --os-parameters-private =hunter2", "invalid list of private OS parameters"),
            ("reinstall web1 --os-parameters-secret==hunter2", "--os-parameters-secret"),
            ("reinstall web1 --os-parameters-s pass=a,hunter2", "for a comma in a value"),
            ("reinstall web1 --os-parameters-private hunter2", "expected NAME=VALUE"),
            ("reinstall web1 --os-parameters-private pass=hunter2\u{7}", "without control characters"),
            ("reinstall web1 --os-parameters-private pass=a hunter2", "unexpected argument '<redacted>'"),
            ("reinstall --os-parameters-private=pass=a hunter2!", "invalid value '<redacted>'"),
            ("reinstall web1 -O --os-parameters-private=pass=hunter2", "invalid value '<redacted>'"),
            ("reinstall web1 --os-parameters-privat3 pass=hunter2", "'--os-parameters-privat3'"),
            ("modify web1 --os-parameters-secret=pass=hunter2", "secret OS parameters are not stored"),
            ("reinstall web1 --os-parameters-private pass=hunter2 --bogus", "'--bogus'"),
        ] {
            let text = refused(&format!("gnt-instance {rest}"));
            assert!(text.contains(expected) && !text.contains("hunter2"), "{rest}: {text}");
        }
    }

    #[test]
    fn a_private_value_that_is_not_utf8_is_not_repeated() {
        let mut argv = words("gnt-instance reinstall web1 --os-parameters-secret");
        argv.push(OsStringExt::from_vec(b"pass=hunter2\xff".to_vec()));
        let text = parse(argv).unwrap_err().to_string();
        assert!(text.contains("argument 4 is not valid UTF-8") && !text.contains("hunter2"), "{text}");
    }
}
