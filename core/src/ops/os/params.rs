//! Changes of the public and private OS parameters of one layer.

use crate::{
    ops::Refusal,
    params::{OsParams, Overrides, ParamChange, PrivateOsParams, REDACTED, RESET},
};

/// Applies both changes. A parameter is either public or private, so setting it in one family removes it from the other.
pub(in crate::ops) fn change(
    (public, public_change): (&mut Overrides<OsParams>, &ParamChange<OsParams>),
    (private, private_change): (&mut Overrides<PrivateOsParams>, &ParamChange<PrivateOsParams>),
) -> Result<(), Refusal> {
    let is_set = |value: Option<&str>| value.is_some_and(|value| value != RESET);
    for (name, value) in private_change.iter() {
        if value == REDACTED {
            return Err(Refusal::invalid(format!(
                "private OS parameter {name} needs its real value, not {REDACTED}"
            )));
        }
        if value != RESET && is_set(public_change.get(name)) {
            return Err(Refusal::invalid(format!("OS parameter {name} cannot be both public and private")));
        }
    }
    *public = public.without(|name| is_set(private_change.get(name))).changed(public_change)?;
    *private = private.without(|name| is_set(public_change.get(name))).changed(private_change)?;
    Ok(())
}
