//! Parsers of sizes and numbers, and the bounds on an instance's resources. The bounds are far above what hosts have:
//! they prevent overflow in sums and catch typos.

use std::str::FromStr;

/// Most memory of an instance: 16 TiB.
pub const MEMORY_MIB_MAX: u64 = 16 * 1024 * 1024;
/// Most vCPUs of an instance: as many as any hypervisor offers.
pub const VCPUS_MAX: u32 = 1024;
/// The largest disk: 1 PiB.
pub const DISK_MIB_MAX: u64 = 1024 * 1024 * 1024;

/// The reason why a text is not an amount.
#[derive(Debug, PartialEq, Eq)]
pub enum AmountError {
    /// It is not a number and a known unit.
    Form,
    /// It does not come to a whole number of the smallest unit.
    Fraction,
    /// No `u64` holds it.
    TooLarge,
}

/// Reads a number, which may have decimals, and its unit; `of_one` says how much one of the unit is.
pub fn amount(text: &str, of_one: fn(&str) -> Option<u64>) -> Result<u64, AmountError> {
    let split = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(split);
    let of_one = of_one(unit.trim_start()).ok_or(AmountError::Form)?;
    let (whole, decimals) = number.split_once('.').unwrap_or((number, "0"));
    if whole.is_empty() || decimals.is_empty() || decimals.contains('.') {
        return Err(AmountError::Form);
    }
    let decimals = decimals.trim_end_matches('0');
    let scale = u32::try_from(decimals.len()).ok().and_then(|places| 10_u128.checked_pow(places));
    let scale = scale.ok_or(AmountError::Fraction)?;
    let scaled = format!("{whole}{decimals}").parse::<u128>().map_err(|_| AmountError::TooLarge)?;
    let total = scaled.checked_mul(of_one.into()).ok_or(AmountError::TooLarge)?;
    if !total.is_multiple_of(scale) {
        return Err(AmountError::Fraction);
    }
    u64::try_from(total / scale).map_err(|_| AmountError::TooLarge)
}

/// Parses a size into MiB: `64M`, `1.5G`, `1T`, or a plain number of MiB. All units are powers of two, as in Ganeti.
pub fn size(text: &str) -> Result<u64, String> {
    let mib_of_one = |unit: &str| match unit.to_ascii_lowercase().as_str() {
        "" | "m" | "mb" | "mib" => Some(1),
        "g" | "gb" | "gib" => Some(1 << 10),
        "t" | "tb" | "tib" => Some(1 << 20),
        _ => None,
    };
    match amount(text.trim(), mib_of_one) {
        Ok(0) | Err(AmountError::Form) => {
            Err("it must be a size above zero, for example 512M, 1.5G or 2T (without a unit: MiB)".to_owned())
        }
        Ok(mib) if mib <= DISK_MIB_MAX => Ok(mib),
        Ok(_) | Err(AmountError::TooLarge) => Err(format!("the largest size is {}T", DISK_MIB_MAX >> 20)),
        Err(AmountError::Fraction) => {
            Err("it must be a whole number of MiB, for example 1.5G or 1536M".to_owned())
        }
    }
}

/// Parses a number that consists of digits alone; `str::parse` would accept a plus sign.
pub fn whole<N: FromStr>(text: &str) -> Option<N> {
    let is_digits = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_digits)
}
