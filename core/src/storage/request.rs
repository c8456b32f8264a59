//! The storage settings of a disk, and the choice of its pool.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::{
    kind::PoolKind,
    params::PoolParams,
    pools::{Pool, PoolName, Pools},
    volume::{VolumeId, VolumeRef},
};
use crate::{disk_template::DiskTemplate, params::ParamError, refusal::Refusal};

/// The keys of `--disk` that say where its volume is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeRequest {
    pub pool: Option<PoolName>,
    /// The value of a kind's selector, such as `vg`.
    selector: Option<(PoolKind, String)>,
    /// An existing volume to use.
    pub adopt: Option<VolumeId>,
    /// For the pool's provider.
    pub params: PoolParams,
}

impl VolumeRequest {
    pub fn in_pool(pool: Option<PoolName>) -> Self {
        VolumeRequest { pool, ..VolumeRequest::default() }
    }

    /// Requests the pool and the parameters of another volume.
    pub fn beside(other: &VolumeRef) -> Self {
        let params = other.info.as_ref().map(|info| info.params.clone()).unwrap_or_default();
        VolumeRequest { params, ..VolumeRequest::in_pool(Some(other.pool.clone())) }
    }

    /// Takes the storage of `default`, unless it selects a pool itself.
    #[must_use]
    pub fn or(&self, default: &VolumeRequest) -> Self {
        if self.selects_pool() {
            self.clone()
        } else {
            VolumeRequest { adopt: self.adopt.clone(), ..default.clone() }
        }
    }

    /// Removes its keys from a disk's settings. Beside a pool or a provider, it takes all keys but the disk's own.
    pub(crate) fn take(
        pairs: &mut BTreeMap<String, String>,
        is_own: impl Fn(&str) -> bool,
    ) -> Result<Self, ParamError> {
        let adopt = pairs.remove("adopt").map(VolumeId::try_from).transpose()?;
        // A provider comes first, because it may have parameters that are called `pool` or `vg`.
        let mut kinds = Vec::from_iter(PoolKind::all());
        kinds.sort_by_key(|kind| !kind.passes_params);
        let selector = kinds.into_iter().find_map(|kind| Some((kind, pairs.remove(kind.selector?)?)));
        let has_provider = selector.as_ref().is_some_and(|(kind, _)| kind.passes_params);
        let pool =
            if has_provider { None } else { pairs.remove("pool").map(PoolName::try_from).transpose()? };
        let passes = has_provider || pool.is_some();
        let (passed, own) = std::mem::take(pairs).into_iter().partition(|(key, _)| passes && !is_own(key));
        *pairs = own;
        let params = PoolParams::from_pairs(passed)?;
        Ok(VolumeRequest { pool, selector, adopt, params })
    }

    /// Returns the form that [`VolumeRequest::take`] reads.
    pub(crate) fn to_pairs(&self) -> BTreeMap<String, String> {
        let own = [
            self.pool.as_ref().map(|pool| ("pool", pool.as_str())),
            self.selector(),
            self.adopt.as_ref().map(|id| ("adopt", id.as_str())),
        ];
        own.into_iter()
            .flatten()
            .chain(self.params.iter())
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }

    fn selector(&self) -> Option<(&'static str, &str)> {
        self.selector.as_ref().and_then(|(kind, value)| Some((kind.selector?, value.as_str())))
    }

    pub fn selects_pool(&self) -> bool {
        self.pool.is_some() || self.selector.is_some()
    }

    /// Whether a pool fits the selector, and fixes no parameter to another value.
    fn matches(&self, pool: &Pool) -> bool {
        self.selector().is_none_or(|selector| pool.selector() == Some(selector))
            && self
                .params
                .iter()
                .all(|(name, value)| pool.params.get(name).is_none_or(|fixed| fixed == value))
    }
}

impl Pools {
    /// Chooses the pool of a new volume on a node of `group`. It is one that the group does not reach only if no other fits.
    pub fn choose(
        &self,
        request: &VolumeRequest,
        template: DiskTemplate,
        group: Uuid,
    ) -> Result<&Pool, Refusal> {
        let pool = match &request.pool {
            Some(name) => self.named(name)?,
            None => self.find(request, template, group)?,
        };
        if let Some((name, _)) = request.params.iter().find(|_| !pool.kind.passes_params) {
            return Err(Refusal::invalid(format!(
                "unknown disk parameter {name}: pool {} has no provider to pass it to",
                pool.name
            )));
        }
        if !request.matches(pool) {
            let params =
                Vec::from_iter(pool.params.iter().map(|(name, value)| format!("{name}={value}"))).join(",");
            return Err(Refusal::invalid(format!(
                "the disk's parameters contradict those of pool {} ({params})",
                pool.name
            )));
        }
        Ok(pool)
    }

    fn find(&self, request: &VolumeRequest, template: DiskTemplate, group: Uuid) -> Result<&Pool, Refusal> {
        let kind = request.selector.as_ref().map(|(kind, _)| *kind);
        let own = kind.map_or(template, |kind| kind.template);
        let defaults = [template, own].into_iter().filter_map(|template| self.default_for(template));
        let fitting = defaults.chain(self.iter().filter(|pool| pool.kind.template == own));
        let fitting = fitting.filter(|pool| kind.is_none() || pool.selector() == request.selector());
        fitting.min_by_key(|pool| (!request.matches(pool), !pool.is_reached_by(group))).ok_or_else(|| {
            let kind =
                kind.or_else(|| PoolKind::all().find(|kind| kind.template == own)).unwrap_or(PoolKind::FILE);
            let (what, param) = match request.selector() {
                Some((key, value)) => (format!("with {key}={value}"), format!("{key}={value}")),
                None => (
                    format!("for the disk template {}", own.as_str()),
                    format!("{}=NAME", kind.params[0].name),
                ),
            };
            Refusal::invalid(format!(
                "there is no storage pool {what}: add one with gnt-storage add POOL {} {param}",
                kind.name
            ))
        })
    }
}
