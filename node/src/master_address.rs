//! The master address, which this host holds as long as a master renews the request every second (M8).
//!
//! Each renewal instructs the kernel to remove the address after [`LEASE_LIMIT`], so it also disappears when this
//! daemon dies or is frozen.

use std::{
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::StreamExt;
use muster_core::master_address::MasterAddress;
use muster_host::{boot_clock, lock};
use muster_proto::{
    transport::LEASE_LIMIT,
    v1::{HoldAddressRequest, RunHooksRequest},
};
use tokio::{
    sync::{RwLockReadGuard, mpsc, oneshot},
    task::{JoinHandle, spawn_blocking},
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::Status;

use crate::{Agent, MasterContext, device_address, leases::HeldLease};

/// It does not wait longer for the scripts that run before it is taken or given up.
const SCRIPTS_LIMIT: Duration = Duration::from_secs(1);
/// The kernel changes an address at once, unless it is busy with its network devices.
const KERNEL_LIMIT: Duration = Duration::from_secs(1);
/// Renewals on their way: there is one a second.
const RENEWALS_MAX: usize = 4;
/// How often it is announced: a network that has just come up may lose some.
const ANNOUNCEMENTS: u8 = 3;
/// It belongs to no job.
const NO_JOB: u64 = 0;

/// The master address that this host holds, if any.
#[derive(Default)]
pub(crate) struct HeldAddress(tokio::sync::Mutex<Option<Holding>>);

struct Holding {
    address: MasterAddress,
    renewals: mpsc::Sender<HoldAddressRequest>,
    /// Whether it is gone.
    gone: CancellationToken,
}

/// The address that a master wants this host to have.
pub(crate) fn wanted(request: &HoldAddressRequest) -> Result<Option<MasterAddress>, Status> {
    let Some(ip) = &request.ip else { return Ok(None) };
    let ip = ip.parse().map_err(|error| Status::invalid_argument(format!("{error}")))?;
    Ok(Some(MasterAddress { netdev: request.netdev.clone(), ip }))
}

impl HeldAddress {
    /// Sees to it that this host has an address, or none; why it does not have it, if so. `turn` is the call's admission.
    pub(crate) async fn hold(
        &self,
        agent: &Arc<Agent>,
        turn: RwLockReadGuard<'_, ()>,
        context: MasterContext,
        wanted: Option<MasterAddress>,
        request: HoldAddressRequest,
    ) -> Result<(), String> {
        let mut held = self.0.lock().await;
        if let Some(holding) = &*held
            && Some(&holding.address) == wanted.as_ref()
            && holding.renewals.try_send(request.clone()).is_ok()
        {
            return Ok(());
        }
        if let Some(Holding { renewals, gone, .. }) = held.take() {
            drop(renewals);
            gone.cancelled().await;
        }
        let Some(address) = wanted else { return Ok(()) };
        let lease = agent.leases().begin(context, NO_JOB);
        // A greeting must not wait for the scripts.
        drop(turn);
        let (renewals, receiver) = mpsc::channel(RENEWALS_MAX);
        let (taken, answer) = oneshot::channel();
        let gone = CancellationToken::new();
        let device = Arc::new(DeviceAddress::new(address.clone()));
        let lease = Lease { lease, _gone: gone.clone().drop_guard() };
        tokio::spawn(hold(Arc::clone(agent), lease, device, request, receiver, taken));
        *held = Some(Holding { address, renewals, gone });
        answer.await.unwrap_or_else(|_| Err("the node daemon released the address".to_owned()))
    }
}

struct Lease {
    lease: HeldLease,
    _gone: DropGuard,
}

/// Takes the address, has it as long as it is renewed, and gives it up.
async fn hold(
    agent: Arc<Agent>,
    lease: Lease,
    device: Arc<DeviceAddress>,
    request: HoldAddressRequest,
    renewals: mpsc::Receiver<HoldAddressRequest>,
    taken: oneshot::Sender<Result<(), String>>,
) {
    let address = &device.address;
    // The scripts of the end are those of the last renewal: the cluster may have other hooks by then.
    let newest = Mutex::new(request.clone());
    let renewals = ReceiverStream::new(renewals).then(|request| {
        *lock(&newest) = request;
        let renewed = Arc::clone(&device).change(DeviceAddress::renew);
        async {
            renewed.await.inspect_err(|error| tracing::warn!(%error, "could not renew the master address"))
        }
    });
    let end = {
        let over = lease.lease.over(Box::pin(renewals), agent.stopping());
        tokio::pin!(over);
        tokio::select! {
            end = &mut over => return drop(taken.send(Err(end.to_string()))),
            () = run_before(&agent, request.before_taking) => {}
        }
        if let Err(error) = Arc::clone(&device).change(DeviceAddress::add).await {
            return drop(taken.send(Err(error.to_string())));
        }
        tracing::info!(%address, "acquired the master address");
        // Whoever asked may have gone away; then it is not renewed.
        drop(taken.send(Ok(())));
        run_after(&agent, request.after_taking);
        over.await
    };
    tracing::info!(%address, reason = %end, "releasing the master address");
    let HoldAddressRequest { before_giving_up, after_giving_up, .. } = lock(&newest).clone();
    run_before(&agent, before_giving_up).await;
    if let Err(error) = Arc::clone(&device).change(DeviceAddress::remove).await {
        tracing::error!(
            %address, %error,
            "could not remove the master address; the kernel will remove it within {LEASE_LIMIT:?}"
        );
    }
    drop(lease);
    run_after(&agent, after_giving_up);
}

/// Runs scripts before the address changes, which waits for them only for a moment. They go on after that.
async fn run_before(agent: &Arc<Agent>, run: Option<RunHooksRequest>) {
    let Some(run) = run else { return };
    let directory = run.prefix.clone();
    if timeout(SCRIPTS_LIMIT, start(agent, run)).await.is_err() {
        tracing::warn!(
            "the scripts in {directory}-pre.d are taking too long; changing the master address without waiting"
        );
    }
}

fn run_after(agent: &Arc<Agent>, run: Option<RunHooksRequest>) {
    if let Some(run) = run {
        drop(start(agent, run));
    }
}

/// Has the part run them that runs hooks.
fn start(agent: &Arc<Agent>, run: RunHooksRequest) -> JoinHandle<()> {
    let agent = Arc::clone(agent);
    tokio::spawn(async move {
        for part in agent.parts() {
            part.run_hooks(&agent, run.clone()).await;
        }
    })
}

/// An address, and what became of it. Locked while the kernel changes it, so that a renewal which nobody waits for any more does not
/// bring it back.
struct DeviceAddress {
    address: MasterAddress,
    state: Mutex<AddressState>,
}

struct AddressState {
    is_given_up: bool,
    /// When the master last asked for it, by the clock that goes on while this host stands still.
    asked: Duration,
    announced: u8,
}

impl DeviceAddress {
    fn new(address: MasterAddress) -> Self {
        let state = AddressState { is_given_up: false, asked: boot_clock(), announced: 0 };
        DeviceAddress { address, state: Mutex::new(state) }
    }

    /// Has the kernel change it.
    async fn change(self: Arc<Self>, change: fn(&Self) -> io::Result<()>) -> io::Result<()> {
        let changed = timeout(KERNEL_LIMIT, spawn_blocking(move || change(&self))).await;
        let late = |_| io::Error::new(io::ErrorKind::TimedOut, "the kernel did not respond in time");
        changed.map_err(late)?.map_err(io::Error::other)?
    }

    fn add(&self) -> io::Result<()> {
        self.put(device_address::add)
    }

    fn renew(&self) -> io::Result<()> {
        self.put(device_address::renew)
    }

    fn put(&self, put: fn(&MasterAddress, Duration) -> io::Result<()>) -> io::Result<()> {
        let mut state = lock(&self.state);
        let now = boot_clock();
        // What lay there while this host stood still says nothing of the present.
        if state.is_given_up || now.saturating_sub(state.asked) > LEASE_LIMIT {
            return Err(io::Error::new(io::ErrorKind::TimedOut, "the master was unresponsive for too long"));
        }
        put(&self.address, LEASE_LIMIT)?;
        state.asked = now;
        self.announce(&mut state);
        Ok(())
    }

    fn remove(&self) -> io::Result<()> {
        let mut state = lock(&self.state);
        state.is_given_up = true;
        device_address::remove(&self.address)
    }

    fn announce(&self, state: &mut AddressState) {
        if state.announced < ANNOUNCEMENTS {
            state.announced += 1;
            if let Err(error) = device_address::announce(&self.address) {
                tracing::warn!(address = %self.address, %error, "could not announce the master address");
            }
        }
    }
}
