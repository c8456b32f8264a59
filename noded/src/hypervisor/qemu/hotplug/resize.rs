//! Adds vCPUs and memory modules to a running guest, and finds out whether it uses them.

use std::time::Duration;

use muster_core::calls::Adjustment;
use muster_host::lock;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::Devices;
use crate::{
    cancel::Cancel,
    hypervisor::{
        AgentError, HotplugError, HypervisorError,
        qemu::{
            argv::memory::{backend, backend_id, dimm, dimm_id},
            guests::{agent::Units, guest_agents::check_port},
            host::huge_pages,
        },
    },
    qmp::command,
};

/// The time for a guest's kernel to accept the devices, and again for its agent to bring them online.
const ACCEPT_LIMIT: Duration = Duration::from_secs(20);
const POLL_PERIOD: Duration = Duration::from_millis(100);

pub(super) async fn add_vcpus(
    devices: &Devices<'_>,
    count: u32,
    cancel: &Cancel,
) -> Result<(), HypervisorError> {
    // QEMU lists the last first. They are filled in the order of `-smp`, with which a migration's target starts.
    let places = devices.ask(command::query_hotpluggable_cpus()).await?.into_iter().rev().zip(0..count);
    devices.save(|spec| Adjustment::Vcpus(count).apply(spec))?;
    let mut added = Vec::new();
    for (place, index) in places.filter(|(place, _)| place.qom_path.is_none()) {
        let (mut device, id) = (Value::Object(place.props), format!("vcpu{index}"));
        (device["driver"], device["id"]) = (json!(place.driver), json!(id));
        devices.ask(command::device_add(device)).await?;
        added.push(id);
    }
    confirm(devices, Units::Vcpus, &added, cancel).await
}

pub(super) async fn add_memory(
    devices: &Devices<'_>,
    mib: u64,
    cancel: &Cancel,
) -> Result<(), HypervisorError> {
    let spec = devices.spec()?;
    let (slot, added_mib) = (spec.dimms().len(), mib - spec.be.memory_mib());
    if added_mib > 0 {
        huge_pages::check(&spec.hv, added_mib).map_err(HotplugError::NeedsRestart)?;
        devices.save(|spec| Adjustment::Memory(mib).apply(spec))?;
        devices
            .ask(command::object_add(backend(&spec.hv, &backend_id(slot), added_mib)).awaiting_flush())
            .await?;
        devices.ask(command::device_add(dimm(slot)).awaiting_flush()).await?;
    }
    confirm(devices, Units::Memory, (added_mib > 0).then(|| dimm_id(slot)).as_slice(), cancel).await
}

/// Removes the vCPUs and modules that QEMU does not have from the specification.
pub(super) async fn forget_missing(devices: &Devices<'_>) -> Result<(), HypervisorError> {
    let spec = devices.spec()?;
    if spec.be.vcpus_ceiling.is_some() {
        let cpus = devices.ask(command::query_cpus()).await?;
        let count = u32::try_from(cpus.len()).unwrap_or(u32::MAX).clamp(1, spec.be.vcpus.0);
        devices.save(|spec| spec.be.vcpus.0 = count)?;
        let threads = std::collections::BTreeSet::from_iter(cpus.iter().map(|cpu| cpu.thread_id));
        *lock(&devices.guest.sample.vcpu_threads) = Vec::from_iter(threads);
    }
    if let Some((mib, earlier)) = spec.dimms().split_last()
        && !devices.ids().await?.contains(&dimm_id(earlier.len()))
    {
        let _may_not_exist = devices.ask(command::object_del(&backend_id(earlier.len()))).await;
        devices.save(|spec| {
            spec.be.maxmem.0 -= mib;
            spec.layout.iter_mut().for_each(|layout| layout.dimms.truncate(earlier.len()));
        })?;
    }
    Ok(())
}

/// Waits until the guest has accepted new devices through ACPI, and has its agent bring them online.
async fn confirm(
    devices: &Devices<'_>,
    units: Units,
    added: &[String],
    cancel: &Cancel,
) -> Result<(), HypervisorError> {
    let (guest, deadline) = (devices.guest, Instant::now() + ACCEPT_LIMIT);
    let unused = |how: String| {
        let what = if units == Units::Vcpus { "vCPUs are" } else { "memory is" };
        Err(HotplugError::NotUsed { what, how }.into())
    };
    loop {
        let mut answers = devices.ask(command::query_acpi_ospm_status()).await?;
        answers.retain(|it| it.source != 0 && it.device.as_ref().is_some_and(|id| added.contains(id)));
        if let Some(refusal) = answers.iter().find(|it| it.is_failure()) {
            return unused(format!(
                "has refused that with ACPI status {}; see its kernel's log",
                refusal.status
            ));
        } else if answers.len() >= added.len() {
            break;
        } else if Instant::now() > deadline {
            let seconds = ACCEPT_LIMIT.as_secs();
            return unused(format!(
                "did not react within {seconds} s; check that it has booted and supports ACPI hotplug"
            ));
        }
        tokio::select! {
            () = sleep(POLL_PERIOD) => {}
            () = cancel.told() => return Err(HypervisorError::Cancelled(guest.instance)),
        }
    }
    let offline = match check_port(guest, ACCEPT_LIMIT).await.unwrap_or(Err(AgentError::NotRunning)) {
        Ok(()) => guest.agent.bring_online(units, ACCEPT_LIMIT).await,
        Err(_) if added.is_empty() => return Ok(()),
        Err(error) => Err(error),
    };
    match offline {
        Ok(0) => Ok(()),
        Ok(_) => unused("has left a part offline; see its kernel's log".to_owned()),
        Err(error) => unused(format!(
            "may leave that offline without its agent ({error}); on Linux, use chcpu or chmem"
        )),
    }
}
