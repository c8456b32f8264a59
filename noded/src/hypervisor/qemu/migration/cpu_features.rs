//! Reads and compares the features of a guest's CPU, which are those of its model that the node supports.

use futures::{StreamExt, TryStreamExt, stream};

use crate::{
    hypervisor::{
        HypervisorError,
        qemu::guests::guest::{Guest, ask},
    },
    qmp::{Qmp, QmpError, command},
};

/// The property with the width of physical addresses. It is listed as the feature `phys-bits=N`.
const ADDRESS_BITS: &str = "phys-bits";
/// Leaves room on the connection for the guest's other commands.
const QUERIES_AT_ONCE: usize = 4;

async fn first_cpu(guest: &Guest, client: &Qmp) -> Result<String, HypervisorError> {
    Ok(ask(guest, client, command::query_cpus())
        .await?
        .into_iter()
        .next()
        .map(|cpu| cpu.qom_path)
        .unwrap_or_default())
}

async fn has(client: &Qmp, cpu: &str, feature: &str) -> Result<bool, QmpError> {
    let answer = match feature.split_once('=') {
        Some((name, least)) => client
            .run(command::qom_get(cpu, name))
            .await
            .map(|it: u64| least.parse().is_ok_and(|least| it >= least)),
        None => client.run(command::qom_get(cpu, feature)).await,
    };
    match answer {
        // This QEMU does not know it.
        Err(QmpError::Refused { .. }) => Ok(false),
        answer => answer,
    }
}

/// Returns those of these features that a guest's CPU lacks.
pub(super) async fn missing(
    guest: &Guest,
    client: &Qmp,
    features: &[String],
) -> Result<Vec<String>, HypervisorError> {
    let cpu = first_cpu(guest, client).await?;
    let answers = stream::iter(features).map(|feature| has(client, &cpu, feature)).buffered(QUERIES_AT_ONCE);
    let answers: Vec<bool> = answers.try_collect().await.map_err(|error| guest.control_error(&error))?;
    Ok(features.iter().zip(answers).filter(|(_, is_on)| !is_on).map(|(feature, _)| feature.clone()).collect())
}

/// Lists the features of a guest's CPU.
pub(super) async fn of(guest: &Guest, client: &Qmp) -> Result<Vec<String>, HypervisorError> {
    let mut features = Vec::from_iter(ask(guest, client, command::expand_cpu_model("max")).await?.features());
    let off = missing(guest, client, &features).await?;
    features.retain(|feature| !off.contains(feature));
    let bits: u64 =
        ask(guest, client, command::qom_get(&first_cpu(guest, client).await?, ADDRESS_BITS)).await?;
    features.push(format!("{ADDRESS_BITS}={bits}"));
    Ok(features)
}
