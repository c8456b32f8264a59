//! Keeps the kernel's tables equal to a ruleset.
//!
//! Like the spoof filter, the rules are loaded twice: into *owned* tables, which survive `nft flush ruleset`, and into
//! *persistent* ones, which survive this daemon. One transaction changes both.

use std::collections::BTreeMap;

use serde_json::Value;
use uuid::Uuid;

use super::ruleset::{Family, Ruleset, Script};
use crate::network::{
    nft::{self, NftError, Session},
    tap::Device,
};

const OWNED: &str = "{ flags owner; }";

/// The process that owns tables, and their name.
struct Owner {
    session: Session,
    name: String,
}

#[derive(Default)]
pub(super) struct Tables {
    /// The name of the persistent tables.
    name: String,
    loaded: Ruleset,
    owner: Option<Owner>,
    /// Whether the kernel or the owner's cache may differ from `loaded`, so that a change must replace everything.
    is_doubtful: bool,
    /// The persistent tables as nft listed them after the last change.
    listing: Option<String>,
    /// The generation of the host's ruleset at which that listing was last confirmed.
    generation: Option<u32>,
}

impl Tables {
    /// `is_doubtful` says whether an earlier daemon may have left tables.
    pub(super) fn new(node: &str, is_doubtful: bool) -> Self {
        // The kernel takes 255 bytes.
        Tables { name: format!("muster-firewall-{node:.200}"), is_doubtful, ..Tables::default() }
    }

    pub(super) fn has_owned(&mut self) -> bool {
        self.owner.as_mut().is_some_and(|owner| owner.session.is_running())
    }

    /// Whether the owned tables are gone, or a change has failed.
    pub(super) fn needs_loading(&mut self) -> bool {
        self.is_doubtful || (!self.loaded.is_empty() && !self.has_owned())
    }

    /// Gives up removing the tables.
    pub(super) fn forget(&mut self) {
        *self = Tables { name: std::mem::take(&mut self.name), ..Tables::default() };
    }

    /// Changes what differs. After a failure the previous rules still apply.
    pub(super) async fn load(&mut self, ruleset: Ruleset) -> Result<(), NftError> {
        let is_intact = !self.needs_loading();
        if is_intact && ruleset == self.loaded {
            return Ok(());
        }

        if !is_intact || ruleset.is_empty() || !self.change(&ruleset).await {
            self.replace(&ruleset).await?;
        }
        self.loaded = ruleset;
        if self.listing.is_none() {
            self.listing = self.list().await;
        }
        Ok(())
    }

    /// Returns whether the owner has loaded the differences.
    async fn change(&mut self, ruleset: &Ruleset) -> bool {
        if self.owner.is_none() {
            return false;
        }
        // The listing after this change must not take in what somebody else has done.
        let has_persistent = self.has_persistent().await;
        let mut script = self.persistent_script(has_persistent, ruleset);
        let Some(owner) = &mut self.owner else { return false };
        script.change(&owner.name, OWNED, &self.loaded, ruleset);
        let generation = self.generation.take();
        if !script.only_changes_elements() {
            self.listing = None;
        }
        // Set first, because the caller may be canceled.
        self.is_doubtful = true;
        self.is_doubtful = owner.session.run(&script.0.join("\n")).await.is_err();
        // If this was the only transaction, the tables need no comparison.
        self.generation =
            nft::generation().filter(|now| Some(*now) == generation.map(|it| it.wrapping_add(1)));
        !self.is_doubtful
    }

    fn persistent_script(&self, is_intact: bool, ruleset: &Ruleset) -> Script {
        let mut script = Script::default();
        if is_intact {
            script.change(&self.name, "", &self.loaded, ruleset);
        } else {
            Family::ALL.into_iter().for_each(|family| script.remove(family, &self.name));
            script.change(&self.name, "", &Ruleset::new(), ruleset);
        }
        script
    }

    /// Loads everything through a new owner, and then ends the previous one.
    async fn replace(&mut self, ruleset: &Ruleset) -> Result<(), NftError> {
        let name = format!("{}-owned-{:08x}", self.name, Uuid::new_v4().as_fields().0);
        let mut script = self.persistent_script(false, ruleset);
        script.change(&name, OWNED, &Ruleset::new(), ruleset);
        let mut session = Session::start()?;
        (self.is_doubtful, self.listing, self.generation) = (true, None, None);
        session.run(&script.0.join("\n")).await?;
        let owner = (!ruleset.is_empty()).then_some(Owner { session, name });
        if let Some(previous) = std::mem::replace(&mut self.owner, owner) {
            previous.session.end().await;
        }
        self.is_doubtful = false;
        Ok(())
    }

    /// Lists the persistent tables, without counts and elements.
    async fn list(&self) -> Option<String> {
        let mut all = String::new();
        for family in self.loaded.keys() {
            all += &nft::run(&["--stateless", "--terse", "list", "table", family.as_str(), &self.name])
                .await
                .ok()?;
        }
        Some(all)
    }

    async fn has_persistent(&mut self) -> bool {
        let now = nft::generation();
        if now.is_some() && now == self.generation {
            return true;
        }
        let is_intact = self.listing.is_some() && self.list().await == self.listing;
        self.generation = now.filter(|_| is_intact);
        is_intact
    }

    /// Restores persistent tables that are missing or altered.
    pub(super) async fn repair(&mut self) -> Result<(), NftError> {
        if self.loaded.is_empty() || self.has_persistent().await {
            return Ok(());
        }
        let loaded = self.loaded.clone();
        if !self.change(&loaded).await {
            self.replace(&loaded).await?;
        }
        self.listing = self.list().await;
        Ok(())
    }

    /// Returns the names of the existing devices that the persistent tables filter.
    pub(super) async fn filtered_devices(&self) -> Vec<String> {
        let mut names = Vec::new();
        for family in Family::ALL {
            // A family without filtered devices has no table.
            let Ok(listing) =
                nft::run(&["--json", "list", "set", family.as_str(), &self.name, "filtered"]).await
            else {
                continue;
            };
            let listing: Value = serde_json::from_str(&listing).unwrap_or_default();
            let sets = listing["nftables"].as_array().into_iter().flatten();
            let elements = sets.filter_map(|it| it["set"]["elem"].as_array()).flatten();
            names.extend(
                elements
                    .filter_map(Value::as_str)
                    .filter(|name| Device::find(name).is_ok())
                    .map(str::to_owned),
            );
        }
        names
    }

    /// Returns the packets and bytes of each counter, summed over the families.
    pub(super) async fn counters(&self) -> Result<BTreeMap<String, [u64; 2]>, NftError> {
        let mut counts = BTreeMap::<String, [u64; 2]>::new();
        let Some(owner) = &self.owner else { return Ok(counts) };
        for family in self.loaded.keys() {
            let listing =
                nft::run(&["--json", "list", "counters", "table", family.as_str(), &owner.name]).await?;
            let listing: Value = serde_json::from_str(&listing).map_err(NftError::unexpected)?;
            for counter in
                listing["nftables"].as_array().into_iter().flatten().filter_map(|it| it.get("counter"))
            {
                let sum = counts.entry(counter["name"].as_str().unwrap_or_default().to_owned()).or_default();
                sum[0] += counter["packets"].as_u64().unwrap_or(0);
                sum[1] += counter["bytes"].as_u64().unwrap_or(0);
            }
        }
        Ok(counts)
    }
}

/// Returns why the node cannot filter in a family. The kernel checks the rule without loading it.
pub(super) async fn probe(family: Family) -> Option<String> {
    let chain = "chain probe { type filter hook prerouting priority 0; ct state new ct label set 1; }";
    let table = format!("table {} muster-probe {{ flags owner; {chain}; }}", family.as_str());
    let error = nft::run(&["--check", &table]).await.err()?.to_string();
    Some(match family {
        Family::Bridge if error.contains("Protocol error") => {
            "its kernel lacks the module nf_conntrack_bridge".to_owned()
        }
        Family::Bridge | Family::Inet => error,
    })
}
