//! Parses the output of a provider's `attach` script.

use std::path::PathBuf;

use muster_core::{
    params::ParamError,
    storage::{Pool, PoolKind, PoolName, PoolParams, VolumeId},
};

/// The access that a provider offers to a volume.
#[derive(Debug, PartialEq, Eq)]
pub enum Attached {
    Device(PathBuf),
    /// An image that QEMU opens itself, with the equivalent pool.
    Rbd(Pool, VolumeId),
}

/// Parses a block device on the first line, or else a line `kvm:URI`.
///
/// # Errors
/// If there is neither, or the URI is not supported. The error never quotes a URI, which may hold a key.
pub fn parse_attach_output(text: &str) -> Result<Attached, String> {
    let mut lines = text.lines().map(str::trim);
    if let Some(path) = lines.clone().next().filter(|line| line.starts_with('/')) {
        return Ok(Attached::Device(path.into()));
    }
    let uri = lines.find_map(|line| {
        line.split_once(':').filter(|(hypervisor, _)| hypervisor.eq_ignore_ascii_case("kvm"))
    });
    match uri.ok_or("it printed neither a block device nor a URI for kvm")?.1 {
        path if path.starts_with('/') => Ok(Attached::Device(path.into())),
        uri => {
            let rest = uri
                .strip_prefix("rbd:")
                .ok_or("it printed no block device, and only rbd: URIs are supported")?;
            parse_rbd(rest).map_err(|_| {
                "its URI is not of the form rbd:POOL/IMAGE[:id=USER][:conf=PATH][:keyring=PATH]".to_owned()
            })
        }
    }
}

fn parse_rbd(uri: &str) -> Result<Attached, ParamError> {
    let mut parts = uri.split(':');
    let (place, image) = parts.next().and_then(|path| path.rsplit_once('/')).unwrap_or_default();
    let mut params = vec![("user", "admin")];
    params.extend(["pool", "namespace"].into_iter().zip(place.splitn(2, '/')));
    for (key, value) in parts.map(|option| option.split_once('=').unwrap_or_default()) {
        // QEMU's cache mode decides about librbd's cache.
        if !key.starts_with("rbd_cache") {
            params.push((if key == "id" { "user" } else { key }, value));
        }
    }
    let params =
        PoolParams::from_pairs(params.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())))?;
    Ok(Attached::Rbd(
        Pool::new(PoolName::parse("provider")?, PoolKind::parse("rbd")?, params)?,
        image.to_owned().try_into()?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_device_is_preferred_and_no_error_quotes_a_uri() {
        for text in ["/dev/a", "/dev/a\r\nkvm:rbd:p/i\n", "\nKVM:/dev/a"] {
            assert_eq!(parse_attach_output(text), Ok(Attached::Device("/dev/a".into())));
        }
        let Ok(Attached::Rbd(pool, image)) =
            parse_attach_output("\nxen:x\nkvm:rbd:p/n/i:id=vm:rbd_cache=true")
        else {
            panic!()
        };
        assert_eq!(
            (["pool", "namespace", "user"].map(|it| pool.param(it).unwrap()), image.as_str()),
            (["p", "n", "vm"], "i")
        );
        for text in
            ["", "secret", "\nkvm:iscsi://a%secret@b/c/1", "\nkvm:rbd:p/i:key=secret", "\nkvm:rbd:secret"]
        {
            assert!(!parse_attach_output(text).unwrap_err().contains("secret"));
        }
    }
}
