//! Sizes in the units of DMTF, such as `byte * 2^20`, and in the words that older exporters write.

use super::error::{OvfError, quoted};
use crate::{amounts::whole, ops::DISK_MIB_MAX};

fn factor(text: &str) -> Option<u64> {
    if let Some((base, exponent)) = text.split_once('^') {
        return whole::<u64>(base)?.checked_pow(whole(exponent)?);
    }
    whole(text)
}

fn unit_bytes(unit: &str) -> Option<u64> {
    let unit = String::from_iter(unit.split_whitespace()).to_ascii_lowercase();
    let mut parts = unit.split('*');
    let base: u64 = match parts.next()?.trim_end_matches('s') {
        "byte" => 1,
        "kilobyte" | "kb" | "kib" => 1 << 10,
        "megabyte" | "mb" | "mib" => 1 << 20,
        "gigabyte" | "gb" | "gib" => 1 << 30,
        _ => return None,
    };
    parts.try_fold(base, |bytes, part| bytes.checked_mul(factor(part)?))
}

/// Converts a quantity to MiB, rounding up. `what` names it in the error.
pub(super) fn mib(what: &str, quantity: &str, unit: &str) -> Result<u64, OvfError> {
    let unknown = || OvfError(format!("{what} has the unit {}: expected one like byte * 2^20", quoted(unit)));
    let of_one = unit_bytes(unit).ok_or_else(unknown)?;
    let mib =
        whole::<u64>(quantity).and_then(|count| count.checked_mul(of_one)).map(|it| it.div_ceil(1 << 20));
    mib.filter(|mib| *mib <= DISK_MIB_MAX).ok_or_else(|| {
        OvfError(format!(
            "{what} has the size {}: expected a whole number, and at most 1024T",
            quoted(quantity)
        ))
    })
}
