//! The firewall's state in this daemon, and every change of it.

use std::{
    collections::BTreeSet,
    io,
    path::PathBuf,
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

use muster_core::{
    firewall::NodePolicy,
    params::NicMode,
    spec::{GuestSpec, NicSpec},
};
use muster_host::{Config, FileError, error_chain, lock, tasks};
use muster_proto::v1::{self, read_counters_response::Counter};
use serde_json::Value;
use tokio::{
    sync::{Mutex, MutexGuard, watch::Sender},
    task::spawn_blocking,
    time::sleep,
};
use uuid::Uuid;

use super::{
    chains,
    conntrack::{self, Connection},
    ports::{Owners, Policy, Port, Ports},
    ruleset::Family,
    share::Shares,
    stored,
    tables::{self, Tables},
};
use crate::network::{
    filter,
    nft::NftError,
    program::{iproute2, iproute2_json},
    site_script,
    tap::Device,
    tap_name,
};

/// Interval between checks of the tables, the devices and the connection table.
const WATCH_PERIOD: Duration = Duration::from_secs(1);
/// Interval between probes of a node that lacks something, which its admin may install.
const PROBE_PERIOD: Duration = Duration::from_secs(10);

static FIREWALL: LazyLock<Mutex<Firewall>> = LazyLock::new(Mutex::default);
/// A report must not wait for nft.
static REPORT: LazyLock<std::sync::Mutex<v1::FirewallState>> = LazyLock::new(Default::default);

#[derive(Debug, thiserror::Error)]
pub(crate) enum FirewallError {
    #[error("cannot load the firewall with nftables")]
    Load(#[source] NftError),
    #[error("cannot set its spoof filter with nftables")]
    SpoofFilter(#[source] NftError),
    #[error("cannot read the firewall's counters")]
    Counters(#[source] NftError),
    #[error("it has security groups, but the node has no policy from the master")]
    NoPolicy,
    #[error(
        "security groups cannot filter {0}: the site's script must put a bridged NIC, and only that, into a Linux bridge"
    )]
    Bypassed(String),
    #[error("cannot store the firewall's policy")]
    Store(#[from] FileError),
    #[error("cannot use the kernel's connection table")]
    Connections(#[source] io::Error),
}

#[derive(Default)]
struct Firewall {
    node: String,
    file: PathBuf,
    policy: Policy,
    /// Whether the file has an earlier policy, which the next daemon would load.
    is_unstored: bool,
    /// Whether the running guests had a policy that this daemon cannot read. It leaves the tables alone until the next one.
    is_lost: bool,
    ports: Ports,
    shares: Shares,
    tables: Tables,
    /// Why the last check found a rule out of force.
    error: Option<String>,
    /// The filtered ports that the site's script has connected so that their packets pass no chain.
    bypassed: BTreeSet<u32>,
    /// Why it cannot filter, in the order of [`Family::ALL`].
    lacks: [Option<String>; 2],
    probed: Option<Instant>,
}

/// Whether a port's packets take another path than its mode says, such as through Open vSwitch.
async fn is_bypassed(port: &Port) -> bool {
    if site_script::find().is_none() {
        return false;
    }
    let details =
        iproute2_json::<Value>(&format!("ip -json -details link show dev {}", port.device.name())).await;
    let Ok(details) = details else { return !port.device.is_gone() };
    let kind = details[0]["linkinfo"]["info_slave_kind"].as_str();
    kind != (port.nic.params.mode == NicMode::Bridged).then_some("bridge")
}

async fn connections() -> Result<Vec<Connection>, FirewallError> {
    spawn_blocking(conntrack::list)
        .await
        .unwrap_or_else(|error| Err(error.into()))
        .map_err(FirewallError::Connections)
}

/// Lets the replies to the open connections of newly filtered ports pass again.
async fn renew_connections(ports: Vec<&Port>) {
    if ports.is_empty() {
        return;
    }
    let owners = Owners::of(ports.into_iter());
    let deleted =
        spawn_blocking(move || conntrack::delete_unlabelled(|source| owners.find(source, false).is_some()));
    if let Ok(Err(error)) = deleted.await {
        tracing::warn!(%error, "cannot use the kernel's connection table, so a guest's open connections may stall");
    }
}

impl Firewall {
    fn filters(&self) -> bool {
        self.ports.values().any(|port| self.policy.filters(port))
    }

    /// Loads the rules of the present ports and policy.
    async fn load(&mut self) -> Result<(), FirewallError> {
        self.ports.retain(|_, port| !port.device.is_gone());
        self.bypassed.retain(|index| self.ports.get(index).is_some_and(|port| self.policy.filters(port)));
        if self.is_lost {
            return Ok(());
        }
        self.shares.refresh();
        let ruleset = chains::ruleset(&self.policy, &self.ports, &self.shares);
        match self.tables.load(ruleset).await {
            // A node without groups needs no nft, and leftover rules name only devices that are gone.
            Err(_) if !self.filters() && !self.tables.has_owned() => {
                self.tables.forget();
                Ok(())
            }
            loaded => loaded.map_err(FirewallError::Load),
        }
    }

    /// Loads the rules, and the spoof filters that they imply.
    async fn enforce(&mut self) -> Result<(), FirewallError> {
        self.load().await?;
        let nics = Vec::from_iter(self.ports.values().map(|port| self.policy.for_spoof_filter(port)));
        filter::set(&nics).await.map_err(FirewallError::SpoofFilter)
    }

    async fn probe(&mut self) {
        self.lacks = [tables::probe(Family::Bridge).await, tables::probe(Family::Inet).await];
        self.probed = Some(Instant::now());
    }

    fn needs_probe(&self) -> bool {
        self.lacks != [None, None] && self.probed.is_none_or(|at| at.elapsed() >= PROBE_PERIOD)
    }

    /// Restores the tables, and updates the shares.
    async fn check(&mut self) -> Result<(), FirewallError> {
        let shares = self.shares.clone();
        self.shares.refresh();
        if self.filters() && self.shares.needs_count() {
            self.shares.count(&Owners::of(self.ports.values()), &connections().await?);
        } else {
            self.shares.opening.clear();
            self.shares.accepting.clear();
        }
        for index in self
            .shares
            .opening
            .difference(&shares.opening)
            .chain(self.shares.accepting.difference(&shares.accepting))
        {
            let device = self.ports.get(index).map(|port| port.device.name());
            tracing::warn!(
                device,
                "a guest has used up its share of the connection table: raise net.netfilter.nf_conntrack_max"
            );
        }
        let has_changed = shares != self.shares || self.ports.values().any(|port| port.device.is_gone());
        if has_changed || self.error.is_some() || self.tables.needs_loading() {
            self.load().await?;
        }
        self.tables.repair().await.map_err(FirewallError::Load)
    }

    fn note(&mut self, result: &Result<(), FirewallError>) {
        let error = result.as_ref().err().map(|error| {
            let risk = match self.tables.has_owned() {
                true => "guests stay filtered while the node daemon runs",
                false => "guests may be unfiltered",
            };
            format!("{} ({risk})", error_chain(error))
        });
        match (&self.error, &error) {
            (None, Some(error)) => tracing::error!("{error}"),
            (Some(_), None) => tracing::info!("restored the firewall"),
            (None, None) | (Some(_), Some(_)) => {}
        }
        self.error = error;
    }

    /// Updates the report, and returns it.
    fn publish(&self) -> v1::FirewallState {
        let bypassed = self.bypassed.iter().find_map(|index| self.ports.get(index));
        let bypassed =
            bypassed.map(|port| FirewallError::Bypassed(port.device.name().to_owned()).to_string());
        let [lacks_bridged, lacks_routed] = self.lacks.clone();
        let state = v1::FirewallState {
            digest: (!self.is_lost && !self.is_unstored).then(|| self.policy.digest.clone()),
            filters: self.is_lost || self.filters(),
            error: self.error.clone().or(bypassed),
            lacks_bridged,
            lacks_routed,
        };
        lock(&REPORT).clone_from(&state);
        state
    }

    /// Takes down the devices that an earlier daemon filtered and that no readable record names, before their rules go.
    async fn close_unknown_devices(&self) {
        for device in self.tables.filtered_devices().await {
            if self.ports.values().any(|port| port.device.name() == device) {
                continue;
            }
            match iproute2(&format!("ip link set dev {device} down")).await {
                Ok(_) => tracing::error!(
                    device,
                    "disconnected a filtered device that no guest's record names: restart its guest"
                ),
                Err(error) => tracing::error!(
                    device,
                    error = error_chain(&error),
                    "cannot disconnect a device that loses its firewall"
                ),
            }
        }
    }

    async fn find_bypassed(&mut self, was_filtered: impl Fn(&Port) -> bool) {
        for (index, port) in
            self.ports.iter().filter(|(_, port)| self.policy.filters(port) && !was_filtered(port))
        {
            if is_bypassed(port).await {
                self.bypassed.insert(*index);
            }
        }
    }
}

/// Installs, changes or removes the filters of a NIC's device. After a failure the device is filtered as before.
pub(in crate::network) async fn connect(device: &Device, nic: &NicSpec) -> Result<(), FirewallError> {
    let mut firewall = FIREWALL.lock().await;
    let port = Port { device: device.clone(), nic: nic.clone() };
    if port.came_with_groups()
        && (firewall.is_lost || !(firewall.policy.current.is_in_use || firewall.file.exists()))
    {
        return Err(FirewallError::NoPolicy);
    }
    let spoof_filter = [firewall.policy.for_spoof_filter(&port)];
    let is_filtered = firewall.policy.filters(&port);
    let previous = firewall.ports.insert(device.index(), port);
    let was_filtered = previous.as_ref().is_some_and(|port| firewall.policy.filters(port));
    let mut result = firewall.load().await;
    if !is_filtered && !was_filtered {
        // Only its share of the connection table is at stake, and the next check tries again.
        result = Ok(());
    }
    if result.is_ok() {
        result = filter::set(&spoof_filter).await.map_err(FirewallError::SpoofFilter);
    }
    if result.is_err() {
        firewall.ports.remove(&device.index());
        firewall.ports.extend(previous.map(|port| (device.index(), port)));
        let restored = firewall.load().await;
        firewall.note(&restored);
    } else if is_filtered && !was_filtered {
        renew_connections(Vec::from_iter(firewall.ports.get(&device.index()))).await;
    }
    firewall.publish();
    result
}

/// Checks, after the site's script has connected a device, that its packets pass its chains.
pub(in crate::network) async fn check_wiring(device: &Device) -> Result<(), FirewallError> {
    let mut firewall = FIREWALL.lock().await;
    firewall.bypassed.remove(&device.index());
    match firewall.ports.get(&device.index()) {
        Some(port) if firewall.policy.filters(port) && is_bypassed(port).await => {
            Err(FirewallError::Bypassed(device.name().to_owned()))
        }
        Some(_) | None => Ok(()),
    }
}

/// Enforces and stores a policy. After a failure the previous one applies.
pub(crate) async fn set_policy(digest: String, next: NodePolicy) -> Result<v1::FirewallState, FirewallError> {
    let mut firewall = FIREWALL.lock().await;
    if firewall.policy.digest == digest && !firewall.is_lost && !firewall.is_unstored {
        return Ok(firewall.publish());
    }
    let next = firewall.policy.followed_by(digest, next, &firewall.ports);
    let previous = std::mem::replace(&mut firewall.policy, next);
    let was_lost = std::mem::take(&mut firewall.is_lost);
    if firewall.policy.current.is_in_use && !previous.current.is_in_use {
        firewall.probe().await;
    }
    let mut result = firewall.enforce().await;
    if result.is_ok() {
        firewall.note(&result);
        firewall.find_bypassed(|port| previous.filters(port)).await;
        let is_new = |port: &&Port| firewall.policy.filters(port) && !previous.filters(port);
        renew_connections(firewall.ports.values().filter(is_new).collect()).await;
        // A full disk must not keep a port open, so the rules come first.
        let (file, policy) = (firewall.file.clone(), firewall.policy.clone());
        result = spawn_blocking(move || stored::write(&file, policy))
            .await
            .expect("writing does not panic")
            .map_err(Into::into);
        firewall.is_unstored = result.is_err();
    } else {
        (firewall.policy, firewall.is_lost) = (previous, was_lost);
        let restored = firewall.load().await;
        firewall.note(&restored);
    }
    let state = firewall.publish();
    result.map(|()| state)
}

pub(crate) fn report() -> v1::FirewallState {
    lock(&REPORT).clone()
}

pub(crate) async fn counters() -> Result<Vec<Counter>, FirewallError> {
    let firewall = FIREWALL.lock().await;
    let counts = firewall.tables.counters().await.map_err(FirewallError::Counters)?;
    let mut counters = Vec::new();
    for (group, rules) in &firewall.policy.current.rules {
        for rule in rules {
            if let Some(&[packets, bytes]) = counts.get(&chains::counter_name(group, rule)) {
                counters.push(Counter { group: group.to_string(), rule: rule.to_string(), packets, bytes });
            }
        }
    }
    Ok(counters)
}

/// Lists the connections that some NICs have opened or accepted, as far as another node can use them.
pub(crate) async fn list_connections(nics: &[Uuid]) -> Result<Vec<Connection>, FirewallError> {
    let owners = Owners::of(FIREWALL.lock().await.ports.values().filter(|port| nics.contains(&port.nic.id)));
    let mut all = connections().await?;
    all.retain(|it| {
        let is_own =
            owners.find(it.source, it.is_opened).or(owners.find(it.reply_source, it.is_accepted)).is_some();
        is_own && it.is_portable()
    });
    Ok(all)
}

pub(crate) async fn add_connections(connections: Vec<Connection>) -> Result<(), FirewallError> {
    let added = spawn_blocking(move || conntrack::add(&connections)).await;
    added.unwrap_or_else(|error| Err(error.into())).map_err(FirewallError::Connections)
}

/// The takeover of an earlier daemon's filters. It blocks other changes, which would drop those that are not known yet.
pub(crate) struct Adoption(MutexGuard<'static, Firewall>);

impl Adoption {
    pub(crate) async fn begin(config: &Config) -> Self {
        let mut firewall = FIREWALL.lock().await;
        firewall.file = config.node_dir().join("firewall-policy");
        match stored::read(&firewall.file) {
            Ok(policy) => firewall.policy = policy.unwrap_or_default(),
            Err(error) => {
                tracing::error!(error, "cannot read the firewall's policy; the master will send it again");
                firewall.is_lost = true;
            }
        }
        firewall.node = config.name.to_string();
        Adoption(firewall)
    }

    /// Loads the filters of the running guests.
    pub(crate) async fn finish(self, guests: &[Arc<GuestSpec>]) {
        let Adoption(mut firewall) = self;
        for (guest, nic) in guests.iter().flat_map(|guest| guest.nics.iter().map(move |nic| (guest, nic))) {
            if let Some(device) = tap_name(guest, nic).and_then(|name| Device::find(&name).ok()) {
                firewall.ports.insert(device.index(), Port { device, nic: nic.clone() });
            }
        }
        firewall.is_lost |= !firewall.file.exists() && firewall.ports.values().any(Port::came_with_groups);
        let may_have_tables = firewall.is_lost || firewall.policy.current.is_in_use;
        firewall.tables = Tables::new(&firewall.node, may_have_tables);
        if may_have_tables {
            firewall.close_unknown_devices().await;
        }
        let nics = firewall.ports.values().map(|port| match firewall.is_lost {
            true => (port.device.clone(), port.nic.clone()),
            false => firewall.policy.for_spoof_filter(port),
        });
        filter::adopt(&firewall.node, &Vec::from_iter(nics)).await;
        let loaded = firewall.load().await;
        firewall.note(&loaded);
        firewall.find_bypassed(|_| false).await;
        // Also without a policy: the master may place a member here before it has sent one.
        firewall.probe().await;
        firewall.publish();
    }
}

/// Checks the firewall for as long as the daemon runs, and signals each change of its report.
pub(crate) async fn watch(changes: Sender<()>) {
    let mut signalled = report();
    loop {
        sleep(WATCH_PERIOD).await;
        let mut firewall = FIREWALL.lock().await;
        if firewall.policy.current.is_in_use || firewall.error.is_some() {
            let checked = firewall.check().await;
            firewall.note(&checked);
            if firewall.needs_probe() {
                firewall.probe().await;
            }
        }
        let state = firewall.publish();
        drop(firewall);
        if std::mem::replace(&mut signalled, state) != signalled {
            changes.send_replace(());
        }
        tasks::pass();
    }
}
