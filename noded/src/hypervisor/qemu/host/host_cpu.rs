//! Asks QEMU which CPU features and models this node can give to guests, for placement.

use std::{io, path::Path, time::Duration};

use muster_core::{
    cpu::{CpuModel, HostCpu, UNAVAILABLE_MAX},
    params::Accel,
};
use muster_host::{find_program, output_of, tasks};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::probe::PROGRAM;
use crate::qmp::reply::{CpuDefinition, CpuExpansion};

/// An upgrade of QEMU or of the microcode changes the answer.
const PERIOD: Duration = Duration::from_secs(600);
/// For a node that has no answer yet. At a boot, KVM may be loaded after this daemon has started.
const RETRY_PERIOD: Duration = Duration::from_secs(30);
const LIMIT: Duration = Duration::from_secs(120);
/// The most models that one run expands, so that its output stays within the bound of [`output_of`].
const MODELS_AT_ONCE: usize = 64;

/// Runs queries in a QEMU without a machine, and returns their replies.
async fn query<R: DeserializeOwned>(accel: Accel, name: &str, arguments: &[Value]) -> io::Result<Vec<R>> {
    let queries = arguments.iter().map(|it| json!({ "execute": name, "arguments": it, "id": "query" }));
    let input = [json!({ "execute": "qmp_capabilities" })]
        .into_iter()
        .chain(queries)
        .chain([json!({ "execute": "quit" })]);
    let words = [
        "-c".to_owned(),
        r#"printf %s "$2" | "$0" -machine "none,accel=$1" -nodefaults -no-user-config -display none -qmp stdio"#.to_owned(),
        find_program(Path::new(PROGRAM))?.display().to_string(),
        accel.as_str().to_owned(),
        input.map(|command| format!("{command}\n")).collect(),
    ];
    let output = output_of(Path::new("/bin/sh"), &words, LIMIT).await?;
    let replies = output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let replies =
        replies.filter(|it| it["id"] == "query").map(|mut it| serde_json::from_value(it["return"].take()));
    let replies: Vec<R> = replies.collect::<Result<_, _>>()?;
    if replies.len() != arguments.len() {
        return Err(io::Error::other(format!(
            "{name} was not answered: {}",
            output.lines().last().unwrap_or_default()
        )));
    }
    Ok(replies)
}

async fn expand(accel: Accel, models: impl Iterator<Item = &str>) -> io::Result<Vec<CpuExpansion>> {
    let arguments = Vec::from_iter(models.map(|name| json!({ "type": "static", "model": { "name": name } })));
    query(accel, "query-cpu-model-expansion", &arguments).await
}

async fn read(accel: Accel) -> io::Result<HostCpu> {
    let mut definitions: Vec<CpuDefinition> =
        query(accel, "query-cpu-definitions", &[json!({})]).await?.remove(0);
    definitions
        .retain(|it| it.migration_safe && !it.deprecated && it.unavailable_features.len() <= UNAVAILABLE_MAX);
    let features = expand(accel, ["max"].into_iter()).await?.remove(0).features().collect();
    let mut cpu = HostCpu { accel, features, models: Default::default() };
    for batch in definitions.chunks(MODELS_AT_ONCE) {
        for (model, expansion) in
            batch.iter().zip(expand(accel, batch.iter().map(|it| it.name.as_str())).await?)
        {
            let (feature_count, unavailable) =
                (expansion.features().count(), model.unavailable_features.clone());
            cpu.models.insert(model.name.clone(), CpuModel { feature_count, unavailable });
        }
    }
    Ok(cpu)
}

/// Reports this node's CPU periodically. Without KVM it reports nothing: the CPU is emulated.
pub(crate) async fn watch_host_cpu(report: impl Fn(HostCpu)) {
    let probe = || async {
        if !muster_node::kvm_is_usable() {
            return None;
        }
        let warn = |error: &io::Error| tracing::warn!(%error, "cannot query the CPU features; placement ignores them");
        read(Accel::Kvm).await.inspect_err(warn).ok()
    };
    watch(probe, RETRY_PERIOD, report).await
}

async fn watch<T, F: Future<Output = Option<T>>>(
    mut probe: impl FnMut() -> F,
    retry: Duration,
    report: impl Fn(T),
) {
    loop {
        let is_known = probe().await.map(&report).is_some();
        tasks::idle(sleep(if is_known { PERIOD } else { retry })).await;
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use muster_core::cpu::common_model;
    use tokio::{sync::mpsc::unbounded_channel, time::timeout};

    use super::*;

    #[tokio::test]
    async fn kvm_that_is_loaded_late_is_reported_without_a_whole_period() {
        let (mut answers, (sender, mut reports)) =
            ([None, None, Some("EPYC")].into_iter(), unbounded_channel());
        let probe = || ready(answers.next().expect("a known CPU is not probed again soon"));
        let watching = watch(probe, Duration::ZERO, |cpu| sender.send(cpu).unwrap());
        tokio::select! {
            () = watching => unreachable!(),
            report = timeout(PERIOD / 10, reports.recv()) => assert_eq!(report, Ok(Some("EPYC"))),
        }
    }

    #[tokio::test]
    async fn qemu_names_the_features_and_the_models_that_it_can_provide() {
        let cpu = read(Accel::Tcg).await.unwrap();
        assert!(cpu.features.contains("sse4.2") && !cpu.features.contains("avx512f"), "{cpu:?}");
        let (old, new) = (&cpu.models["Nehalem"], &cpu.models["Haswell"]);
        assert!(old.unavailable.is_empty() && new.unavailable.contains("hle"), "{old:?} {new:?}");
        assert!(old.feature_count < new.feature_count, "{old:?} {new:?}");
        assert!(!cpu.models.contains_key("max"));
        let common = common_model(&[&cpu]).unwrap();
        assert!(cpu.models[common.split(',').next().unwrap()].feature_count >= old.feature_count, "{common}");
    }
}
