//! Asks a node whether a guest could start again, and what guests' UEFI variables lack.

use std::{sync::Arc, time::Duration};

use muster_core::{spec::GuestSpec, storage::VolumeRef};
use muster_proto::v1;

use super::{CallError, NodeClient, link::Link};

const LIMIT: Duration = Duration::from_secs(25);

impl NodeClient {
    /// Returns what would keep a running guest from starting again with this specification.
    ///
    /// # Errors
    /// When the node is not reached or refuses.
    pub async fn check_restart(&self, guest: &GuestSpec, force: bool) -> Result<Option<String>, CallError> {
        let guest = Some(guest.clone().into());
        let check = |link: Arc<Link>, context| async move {
            link.node().check_restart(v1::CheckRestartRequest { context, guest, force }).await
        };
        Ok(self.ask_within(LIMIT, check).await?.obstacle)
    }

    /// Returns a report for each variable store.
    ///
    /// # Errors
    /// When the node is not reached or refuses.
    pub async fn inspect_firmware(
        &self,
        stores: Vec<VolumeRef>,
    ) -> Result<Vec<v1::FirmwareReport>, CallError> {
        let pools =
            self.definitions(std::collections::BTreeSet::from_iter(stores.iter().map(|it| it.pool.clone())));
        let stores = stores.into_iter().map(Into::into).collect();
        let inspect = |link: Arc<Link>, context| async move {
            link.node().inspect_firmware(v1::InspectFirmwareRequest { context, stores, pools }).await
        };
        Ok(self.ask_within(LIMIT, inspect).await?.reports)
    }
}
