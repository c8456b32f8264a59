//! Converts cloud-init settings between protobuf and core types.

use muster_core::{
    cloud_init::{CloudInit, CloudInitChange, InterfaceNumbers, SSH_KEYS_MAX, SshKey, UserData},
    devices::Slot,
};

use super::{
    WireError, fields,
    message::{Field, read_list, write_list},
};
use crate::v1;

impl Field for SshKey {
    type Wire = String;
    fn read(field: &'static str, wire: String) -> Result<Self, WireError> {
        SshKey::parse_stored(&wire).map_err(|source| WireError::CloudInit { field, source })
    }
    fn write(self) -> String {
        self.into()
    }
}

impl Field for UserData {
    type Wire = String;
    fn read(field: &'static str, wire: String) -> Result<Self, WireError> {
        UserData::parse_unchecked(&wire).map_err(|source| WireError::CloudInit { field, source })
    }
    fn write(self) -> String {
        self.expose().to_owned()
    }
}

/// Splits an item that holds a whole file of public keys. Any other stays whole, so that its error names what it is.
fn key_lines(item: String) -> Vec<String> {
    let text = muster_host::decode_text(item.as_bytes());
    let lines = text.split(['\r', '\n']).map(str::trim);
    let lines =
        Vec::from_iter(lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned));
    if lines.first().is_some_and(|line| SshKey::parse_stored(line).is_ok()) { lines } else { vec![item] }
}

/// Reads the keys of an instance or of the cluster.
pub(super) fn read_keys(
    field: &'static str,
    wire: Option<v1::TextList>,
) -> Result<Option<Vec<SshKey>>, WireError> {
    let wire = wire.map(|list| v1::TextList { items: list.items.into_iter().flat_map(key_lines).collect() });
    let count = wire.as_ref().map_or(0, |list| list.items.len());
    fields::count(field, count, SSH_KEYS_MAX, "expected at most 32 keys")?;
    let mut lines = wire.iter().flat_map(|list| &list.items);
    lines
        .try_for_each(|line| SshKey::check_single(line))
        .map_err(|source| WireError::CloudInit { field, source })?;
    read_list(field, wire)
}

impl Field for CloudInitChange {
    type Wire = Option<v1::CloudInitChange>;
    fn read(_field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        let v1::CloudInitChange { enabled, ssh_keys, user_data, any_user_data } = wire.unwrap_or_default();
        let parse = if any_user_data { UserData::parse_unchecked } else { UserData::parse };
        let user_data = user_data.as_deref().map(parse).transpose();
        Ok(CloudInitChange {
            enabled,
            ssh_keys: read_keys("cloud_init.ssh_keys", ssh_keys)?,
            user_data: user_data
                .map_err(|source| WireError::CloudInit { field: "cloud_init.user_data", source })?,
        })
    }
    fn write(self) -> Self::Wire {
        let CloudInitChange { enabled, ssh_keys, user_data } = self;
        let wire = v1::CloudInitChange {
            enabled,
            ssh_keys: write_list(ssh_keys),
            any_user_data: user_data.as_ref().is_some_and(UserData::is_ignored),
            user_data: user_data.write(),
        };
        (wire != v1::CloudInitChange::default()).then_some(wire)
    }
}

impl Field for CloudInit {
    type Wire = v1::GuestCloudInit;
    fn read(_field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        Ok(CloudInit {
            id: Field::read("guest.cloud_init.id", wire.id)?,
            ssh_keys: Field::read("guest.cloud_init.ssh_keys", wire.ssh_keys)?,
            user_data: Field::read("guest.cloud_init.user_data", wire.user_data)?,
            interfaces: InterfaceNumbers(wire.interfaces.iter().map(interface).collect::<Result<_, _>>()?),
            reported_keys: Field::read("guest.cloud_init.reported_keys", wire.reported_keys)?,
        })
    }
    fn write(self) -> Self::Wire {
        let CloudInit { id, ssh_keys, user_data, interfaces, reported_keys } = self;
        v1::GuestCloudInit {
            id: id.write(),
            reported_keys: reported_keys.write(),
            ssh_keys: ssh_keys.write(),
            user_data: user_data.write(),
            interfaces: interfaces
                .0
                .into_iter()
                .map(|(slot, number)| (slot.to_string(), number.into()))
                .collect(),
        }
    }
}

fn interface((slot, number): (&String, &u32)) -> Result<(Slot, u8), WireError> {
    let wrong =
        || WireError::wrong("guest.cloud_init.interfaces", slot, "expected a slot with a number below 256");
    slot.parse().ok().zip(u8::try_from(*number).ok()).ok_or_else(wrong)
}

/// Describes an instance's settings to readers, who see only the size of the user data.
pub(super) fn info(seed: &CloudInit) -> v1::CloudInitInfo {
    v1::CloudInitInfo {
        instance_id: seed.id.to_string(),
        ssh_keys: seed.ssh_keys.clone().write(),
        user_data_bytes: u32::try_from(seed.user_data.expose().len()).unwrap_or(u32::MAX),
    }
}
