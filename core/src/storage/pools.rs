//! The cluster's pools, and the default pool of each disk template.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    kind::PoolKind,
    params::{PoolParam, PoolParams, Syntax},
};
use crate::{disk_template::DiskTemplate, params::ParamError, refusal::Refusal};

/// All pools are one record, and the master polls each of them.
const POOLS_MAX: usize = 256;

/// The name of a storage pool.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct PoolName(Cow<'static, str>);

impl PoolName {
    /// Files in each node's `storage_dir`.
    pub const FILE: PoolName = PoolName(Cow::Borrowed("file"));
    /// Files in the nodes' `shared_storage_dir`.
    pub const SHARED_FILE: PoolName = PoolName(Cow::Borrowed("sharedfile"));

    pub fn parse(text: &str) -> Result<Self, ParamError> {
        Syntax::Name
            .check(text)
            .map_err(|expected| ParamError(format!("invalid pool name {text:?}: expected {expected}")))?;
        let built_in = BUILT_IN.iter().find(|pool| pool.name.as_str() == text);
        Ok(built_in.map_or_else(|| PoolName(Cow::Owned(text.to_owned())), |pool| pool.name.clone()))
    }

    /// Returns the built-in pool that is as shared as a template.
    pub fn built_in(template: DiskTemplate) -> Self {
        if template.is_shared() { PoolName::SHARED_FILE } else { PoolName::FILE }
    }

    pub fn is_built_in(&self) -> bool {
        Pool::built_in(self).is_some()
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for PoolName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl TryFrom<String> for PoolName {
    type Error = ParamError;

    fn try_from(text: String) -> Result<Self, ParamError> {
        PoolName::parse(&text)
    }
}

/// A named place for volumes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pool {
    pub name: PoolName,
    pub kind: PoolKind,
    /// Only those that were set.
    pub params: PoolParams,
    /// The node groups that reach it; empty for all.
    pub groups: BTreeSet<Uuid>,
}

/// The pools that every cluster has. Each node's configuration file names their directories.
static BUILT_IN: [Pool; 2] =
    [Pool::bare(PoolName::FILE, PoolKind::FILE), Pool::bare(PoolName::SHARED_FILE, PoolKind::SHARED_FILE)];

impl Pool {
    const fn bare(name: PoolName, kind: PoolKind) -> Self {
        Pool { name, kind, params: PoolParams(BTreeMap::new()), groups: BTreeSet::new() }
    }

    pub fn built_in(name: &PoolName) -> Option<&'static Pool> {
        BUILT_IN.iter().find(|pool| pool.name == *name)
    }

    /// Returns a pool that all groups reach, if the parameters are those of its kind.
    pub fn new(name: PoolName, kind: PoolKind, params: PoolParams) -> Result<Self, ParamError> {
        let pool = Pool { params, ..Pool::bare(name, kind) };
        if let Some((name, _)) = pool.passed_params().find(|_| !kind.passes_params) {
            return Err(ParamError::unknown(
                kind.name,
                name,
                &Vec::from_iter(kind.params.iter().map(|def| def.name)),
            ));
        }
        for def in kind.params {
            match pool.params.get(def.name) {
                Some(value) => def
                    .syntax
                    .check(value)
                    .map_err(|expected| ParamError::value(kind.name, def.name, value, expected))?,
                None if def.default.is_none() => {
                    return Err(ParamError(format!(
                        "a pool of the kind {} needs the parameter {}=VALUE",
                        kind.name, def.name
                    )));
                }
                None => {}
            }
        }
        Ok(pool)
    }

    fn def(&self, name: &str) -> Option<&'static PoolParam> {
        self.kind.params.iter().find(|def| def.name == name)
    }

    /// Returns a parameter or its default, unless that is empty.
    pub fn param(&self, name: &str) -> Option<&str> {
        self.params.get(name).or_else(|| self.def(name)?.default).filter(|value| !value.is_empty())
    }

    /// Iterates over the parameters that the kind does not define.
    pub fn passed_params(&self) -> impl Iterator<Item = (&str, &str)> {
        self.params.iter().filter(|(name, _)| self.def(name).is_none())
    }

    /// Returns the name and value of the parameter by which a disk can select the pool.
    pub fn selector(&self) -> Option<(&'static str, &str)> {
        self.kind.selector.and_then(|name| Some((name, self.param(name)?)))
    }

    pub fn is_reached_by(&self, group: Uuid) -> bool {
        self.groups.is_empty() || self.groups.contains(&group)
    }
}

/// The storage configuration of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pools {
    /// Without the built-in ones.
    added: BTreeMap<PoolName, Pool>,
    /// The defaults that an admin has chosen.
    defaults: BTreeMap<DiskTemplate, PoolName>,
}

impl Pools {
    /// Whether the cluster has only the built-in pools.
    pub fn is_empty(&self) -> bool {
        self.added.is_empty()
    }

    /// Iterates over all pools, the built-in ones first.
    pub fn iter(&self) -> impl Iterator<Item = &Pool> + Clone {
        BUILT_IN.iter().chain(self.added.values())
    }

    pub fn get(&self, name: &PoolName) -> Option<&Pool> {
        Pool::built_in(name).or_else(|| self.added.get(name))
    }

    /// Returns a pool, or an error with the nearest known name.
    pub fn named(&self, name: &PoolName) -> Result<&Pool, Refusal> {
        let known = || self.iter().map(|pool| pool.name.as_str());
        self.get(name).ok_or_else(|| Refusal::unknown("storage pool", name.as_str(), known()))
    }

    /// Adds or replaces a pool that is not built in. The first pool of a template becomes its default.
    pub fn put(&mut self, pool: Pool) -> Result<(), ParamError> {
        if self.added.len() >= POOLS_MAX && !self.added.contains_key(&pool.name) {
            return Err(ParamError(format!("a cluster can have at most {POOLS_MAX} storage pools")));
        }
        if self.iter().all(|other| other.kind.template != pool.kind.template) {
            self.defaults.insert(pool.kind.template, pool.name.clone());
        }
        self.added.insert(pool.name.clone(), pool);
        Ok(())
    }

    pub fn remove(&mut self, name: &PoolName) {
        self.added.remove(name);
        self.defaults.retain(|_, default| default != name);
    }

    /// Iterates over the disk templates whose default a pool was made.
    pub(crate) fn defaults_of(&self, pool: &PoolName) -> impl Iterator<Item = DiskTemplate> {
        self.defaults.iter().filter(move |(_, name)| *name == pool).map(|(template, _)| *template)
    }

    /// Returns the pool of the disks that name only a template.
    pub fn default_for(&self, template: DiskTemplate) -> Option<&Pool> {
        let built_in = || BUILT_IN.iter().find(|pool| serves(pool, template));
        self.defaults.get(&template).and_then(|name| self.get(name)).or_else(built_in)
    }

    /// Iterates over the templates that instances can have with these pools.
    pub fn templates(&self) -> impl Iterator<Item = DiskTemplate> {
        DiskTemplate::ALL
            .into_iter()
            .filter(|template| !template.has_disks() || self.iter().any(|pool| serves(pool, *template)))
    }

    pub fn set_default(&mut self, template: DiskTemplate, name: &PoolName) -> Result<(), ParamError> {
        let pool = self.named(name).map_err(|why| ParamError(why.message))?;
        if !serves(pool, template) {
            let possible =
                DiskTemplate::ALL.into_iter().filter(|it| serves(pool, *it)).map(DiskTemplate::as_str);
            return Err(ParamError(format!(
                "pool {name} cannot be the default for the disk template {}, only for {}",
                template.as_str(),
                Vec::from_iter(possible).join(" and ")
            )));
        }
        self.defaults.insert(template, name.clone());
        self.defaults.retain(|_, default| !default.is_built_in());
        Ok(())
    }

    /// Applies Ganeti's `--vg-name`: makes a pool on that volume group the default for `plain`, and adds one if there is none.
    pub fn set_volume_group(&mut self, vg: &str) -> Result<(), ParamError> {
        let default = self.default_for(DiskTemplate::Plain);
        let existing =
            default.into_iter().chain(self.iter()).find(|pool| pool.selector() == Some(("vg", vg)));
        if let Some(name) = existing.map(|pool| pool.name.clone()) {
            return self.set_default(DiskTemplate::Plain, &name);
        }
        let name = PoolName::parse(vg)?;
        if self.get(&name).is_some() {
            return Err(ParamError(format!(
                "another pool has the name {name}: run gnt-storage add NAME lvm vg={vg}"
            )));
        }
        let params = PoolParams::from_pairs([("vg".to_owned(), vg.to_owned())])?;
        self.put(Pool::new(name.clone(), PoolKind::parse("lvm")?, params)?)?;
        self.set_default(DiskTemplate::Plain, &name)
    }
}

/// Whether a pool can hold the disks of a template.
fn serves(pool: &Pool, template: DiskTemplate) -> bool {
    pool.kind.template == template || (template.has_copies() && !pool.kind.is_shared())
}
