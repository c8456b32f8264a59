//! The cluster's defaults for parameters, and the layers from which an instance inherits.

use std::{collections::BTreeMap, num::NonZeroU32};

use serde::{Deserialize, Serialize};

use super::{Cluster, Instance, InstanceParams, Nic};
use crate::{
    cloud_init::SshKey,
    ipolicy::InstancePolicy,
    names::OsName,
    networks::Connection,
    params::{
        BeParams, DiskParams, HvParams, Layer, NicParams, OsParams, Overrides, Params, PrivateOsParams,
        UpkeepParams, resolve,
    },
};

/// Most OS definitions and variants with defaults of their own: the cluster's record is written with every commit.
pub const OS_DEFAULTS_MAX: usize = 128;

/// The values that instances inherit unless they set their own, and the limits on instances.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Defaults {
    #[serde(skip_serializing_if = "Overrides::is_empty")]
    pub hv: Overrides<HvParams>,
    #[serde(skip_serializing_if = "Overrides::is_empty")]
    pub be: Overrides<BeParams>,
    #[serde(skip_serializing_if = "Overrides::is_empty")]
    pub nic: Overrides<NicParams>,
    #[serde(skip_serializing_if = "Overrides::is_empty")]
    pub disk: Overrides<DiskParams>,
    /// By OS name, with or without a variant.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub os: BTreeMap<OsName, OsDefaults>,
    #[serde(skip_serializing_if = "InstancePolicy::is_empty")]
    pub ipolicy: InstancePolicy,
    /// Added to every cloud-init seed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ssh_keys: Vec<SshKey>,
    /// The limit of each disk copy and resync, in MiB/s.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy_bandwidth: Option<NonZeroU32>,
    #[serde(skip_serializing_if = "Overrides::is_empty")]
    pub upkeep: Overrides<UpkeepParams>,
}

/// The defaults for the instances of one OS definition or variant.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OsDefaults {
    pub hv: Overrides<HvParams>,
    pub params: Overrides<OsParams>,
    #[serde(default, skip_serializing_if = "Overrides::is_empty")]
    pub private: Overrides<PrivateOsParams>,
}

/// Layers of parameters, the first being the lowest.
pub type Layers<'a, T> = Vec<(Layer, &'a Overrides<T>)>;

fn flatten<T: Params>(layers: &Layers<'_, T>) -> T {
    resolve(&layers.iter().map(|(_, layer)| *layer).collect::<Vec<_>>())
}

impl Defaults {
    pub fn upkeep(&self) -> UpkeepParams {
        resolve(&[&self.upkeep])
    }

    /// Iterates over the defaults of an OS, and then those of its variant.
    pub(crate) fn of_os<'a>(&'a self, os: &OsName) -> impl Iterator<Item = &'a OsDefaults> + use<'a> {
        let of_base = os.variant().and_then(|_| self.os.get(&os.base()));
        of_base.into_iter().chain(self.os.get(os))
    }

    pub fn hv_layers<'a>(&'a self, instance: &'a Instance) -> Layers<'a, HvParams> {
        let of_os = self.of_os(&instance.os).map(|os| (Layer::Os, &os.hv));
        let own = (Layer::Instance, &instance.params.hv);
        std::iter::once((Layer::Cluster, &self.hv)).chain(of_os).chain([own]).collect()
    }

    pub fn be_layers<'a>(&'a self, instance: &'a Instance) -> Layers<'a, BeParams> {
        vec![(Layer::Cluster, &self.be), (Layer::Instance, &instance.params.be)]
    }

    pub fn os_layers<'a>(&'a self, instance: &'a Instance) -> Layers<'a, OsParams> {
        let of_os = self.of_os(&instance.os).map(|os| (Layer::Os, &os.params));
        of_os.chain([(Layer::Instance, &instance.params.os)]).collect()
    }

    /// Returns the effective public and private parameters of an OS, with an instance's own ones on top. Each name is in
    /// the family of the last layer that sets it.
    pub fn os_params(
        &self,
        os: &OsName,
        own: &InstanceParams,
    ) -> (Overrides<OsParams>, Overrides<PrivateOsParams>) {
        let layers = self.of_os(os).map(|os| (&os.params, &os.private)).chain([(&own.os, &own.os_private)]);
        layers.fold(Default::default(), |(public, private), (later, later_private)| {
            (
                public.without(|name| later_private.get(name).is_some()).under(later),
                private.without(|name| later.get(name).is_some()).under(later_private),
            )
        })
    }
}

impl Connection {
    /// Returns the NIC parameters that the connection supplies.
    pub fn params(&self) -> Overrides<NicParams> {
        let pairs = [("mode", self.mode.as_str()), ("link", &self.link), ("vlan", &self.vlan)];
        Overrides::from_pairs(pairs).expect("connections are validated as NIC parameters")
    }
}

impl Cluster {
    /// Returns an instance's effective hypervisor parameters.
    pub fn hv_of(&self, instance: &Instance) -> HvParams {
        flatten(&self.defaults.hv_layers(instance))
    }

    /// Returns an instance's effective backend parameters.
    pub fn be_of(&self, instance: &Instance) -> BeParams {
        resolve(&[&self.defaults.be, &instance.params.be])
    }

    /// Returns an instance's effective OS parameters.
    pub fn os_params_of(&self, instance: &Instance) -> Overrides<OsParams> {
        self.defaults.os_params(&instance.os, &instance.params).0
    }

    /// Returns the layer above the cluster's for a NIC: its network's connection on the primary node, or its own.
    pub fn nic_layer(&self, instance: &Instance, nic: &Nic) -> (Layer, Overrides<NicParams>) {
        match self.connection_of(&instance.primary, nic) {
            Some(connection) => {
                (Layer::Network, connection.params().under(&self.filter_layer(instance, nic)))
            }
            None => (Layer::Instance, nic.params.clone()),
        }
    }

    /// Returns the parameters of the spoof filter and the firewall that a NIC or its network sets.
    pub(super) fn filter_layer(&self, instance: &Instance, nic: &Nic) -> Overrides<NicParams> {
        let is_on = self.network_of(nic).is_some_and(|network| network.spoof_filter);
        Overrides::filter_if(is_on)
            .under(&nic.params.spoof_filter_only())
            .with_groups(&self.groups_of(instance, nic))
    }

    /// Returns a NIC's effective parameters.
    pub fn nic_params_of(&self, instance: &Instance, nic: &Nic) -> NicParams {
        resolve(&[&self.defaults.nic, &self.nic_layer(instance, nic).1])
    }
}
