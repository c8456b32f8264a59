//! Output for the cluster, its job queue, its client certificates and the findings of `gnt-cluster verify`.

use muster_host::Level;
use muster_proto::{
    transport::leaf_expiry_ms,
    v1::{ClientInfo, ClusterInfo, HookPolicy, QueueInfo, VerifyFinding, VerifyResponse},
};
use serde_json::{Value as Json, json};

use super::{
    defaults,
    fields::{Field, Value, field, whole_object, whole_text, yaml_entries},
    grouping::{by_key, distinct},
    hook_policy,
    scripts::script_json,
    text::{counted, duration, rfc3339, visible_line},
    words,
    yaml::Yaml,
};

/// What is told of the queue.
const QUEUE_FIELDS: &[Field<QueueInfo>] = &[
    field("drained", "Drained", |queue: &QueueInfo| Value::Bool(queue.drained)),
    field("paused", "Paused", |queue: &QueueInfo| Value::Bool(queue.paused)),
    field("waiting", "Waiting", |queue: &QueueInfo| Value::number(queue.waiting)),
    field("waiting_max", "WaitingMax", |queue: &QueueInfo| Value::number(queue.waiting_max)),
    field("running", "Running", |queue: &QueueInfo| Value::number(queue.running)),
    field("running_max", "RunningMax", |queue: &QueueInfo| Value::number(queue.running_max)),
    field("blocked", "Blocked", |queue: &QueueInfo| Value::number(queue.blocked)),
    field("ended", "Ended", |queue: &QueueInfo| Value::number(queue.ended)),
    field("archived", "Archived", |queue: &QueueInfo| Value::number(queue.archived)),
];

/// Returns the cluster's level. A master that does not report it has that of its release.
fn level_of(cluster: &ClusterInfo) -> Option<u32> {
    if cluster.level != 0 {
        return Some(cluster.level);
    }
    Level::of_release(&cluster.version).map(|level| level.number)
}

fn level_text(cluster: &ClusterInfo) -> String {
    let level = level_of(cluster).map_or_else(|| "?".to_owned(), |level| level.to_string());
    match &cluster.hosts_to_upgrade[..] {
        [] => level,
        hosts => format!("{level} (hosts to upgrade: {})", hosts.join(", ")),
    }
}

pub(crate) fn queue_json(queue: &QueueInfo) -> Json {
    Json::Object(whole_object(QUEUE_FIELDS, queue))
}

/// The queue for people.
pub(crate) fn queue_text(queue: &QueueInfo) -> String {
    let mut text = format!("Queue\n{}", whole_text(QUEUE_FIELDS, queue));
    if queue.drained {
        text += "The queue is drained: new jobs are refused until gnt-cluster queue undrain.\n";
    }
    if queue.paused {
        text += "The queue is paused: waiting jobs are not started until gnt-cluster queue resume.\n";
    }
    text
}

pub(crate) fn cluster_json(cluster: &ClusterInfo) -> Json {
    json!({
        "name": cluster.name,
        "uuid": cluster.uuid,
        "master": cluster.master,
        "epoch": cluster.epoch,
        "serial": cluster.serial,
        "version": cluster.version,
        "level": level_of(cluster),
        "hosts_to_upgrade": cluster.hosts_to_upgrade,
        "nodes": cluster.nodes,
        "instances": cluster.instances,
        "groups": cluster.groups,
        "networks": cluster.networks,
        "tags": cluster.tags,
        "ca_digest": cluster.ca_digest,
        "ca_days": cluster.ca_days,
        "master_key": cluster.master_key,
        "data_dir": cluster.data_dir,
        "hypervisor": cluster.hypervisor,
        "accel": cluster.accel,
        "nic": cluster.nic,
        "fence_command": cluster.fence_command,
        "copy_bandwidth": cluster.copy_bandwidth,
        "resume_limit": seconds(cluster.resume_limit_ms),
        "master_netdev": cluster.master_netdev,
        "master_ip": cluster.master_ip,
        "allowed_commands": cluster.allowed_commands,
        "allowed_files": cluster.allowed_files,
        "allowed_paths": cluster.allowed_paths,
        "ganeti_compat": cluster.ganeti_compat,
        "ganeti_move": cluster.ganeti_move,
        "defaults": defaults::json(cluster),
        "hooks_version": cluster.hooks.as_ref().and_then(|policy| policy.version),
        "hooks": policy_json(&cluster.hooks.clone().unwrap_or_default()),
        "clients": cluster.clients.iter().map(|client| json!({
            "name": client.name,
            "role": client.role,
            "gateway": client.gateway,
            "project": client.project,
            "fingerprint": client.fingerprint,
            "ctime": rfc3339(client.created_ms),
        })).collect::<Vec<_>>(),
    })
}

/// The settings that the master shows to a confined caller.
const CONFINED_FIELDS: &[Field<ClusterInfo>] = &[
    field("name", "Name", |it: &ClusterInfo| Value::text(&it.name)),
    field("uuid", "Uuid", |it: &ClusterInfo| Value::text(&it.uuid)),
    field("master", "Master", |it: &ClusterInfo| Value::text(&it.master)),
    field("version", "Version", |it: &ClusterInfo| Value::text(&it.version)),
    field("hypervisor", "Hypervisor", |it: &ClusterInfo| Value::text(&it.hypervisor)),
];

pub(crate) fn confined_json(cluster: &ClusterInfo) -> Json {
    let mut object = whole_object(CONFINED_FIELDS, cluster);
    object.insert("defaults".to_owned(), defaults::json(cluster));
    object.into()
}

pub(crate) fn confined_text(cluster: &ClusterInfo) -> String {
    Yaml::map(yaml_entries(CONFINED_FIELDS, cluster, &[])).render() + &defaults::yaml(cluster).render()
}

fn policy_json(policy: &HookPolicy) -> Json {
    json!({
        "exit_codes": words::exit_codes(policy.exit_codes()),
        "hook_on_error": words::on_error(policy.on_error()),
        "hook_unreachable": words::allow_deny(policy.unreachable()),
        "hook_timeout": words::allow_deny(policy.timeout()),
        "hook_master_required": policy.master_required,
        "hook_timeout_max_ms": policy.timeout_max_ms,
        "hook_warn_limit_ms": policy.warn_ms,
        "hook_kill_limit_ms": policy.kill_ms,
        "hook_phase_budget_ms": policy.budget_ms,
        "hook_policy": hook_policy::by_directory(policy.clone()),
    })
}

/// Returns `gnt-cluster info`, which is YAML: the cluster's own settings in aligned lines, and then the defaults.
pub(crate) fn cluster_text(cluster: &ClusterInfo) -> String {
    let policy = cluster.hooks.clone().unwrap_or_default();
    let lines = [
        ("name", cluster.name.clone()),
        ("uuid", cluster.uuid.clone()),
        ("master", cluster.master.clone()),
        ("epoch", cluster.epoch.to_string()),
        ("serial", cluster.serial.to_string()),
        ("version", cluster.version.clone()),
        ("level", level_text(cluster)),
        ("nodes", cluster.nodes.to_string()),
        ("instances", cluster.instances.to_string()),
        ("groups", cluster.groups.to_string()),
        ("networks", cluster.networks.to_string()),
        ("tags", cluster.tags.join(",")),
        ("clients", cluster.clients.len().to_string()),
        ("CA digest", cluster.ca_digest.clone()),
        ("CA valid for", format!("{} days", cluster.ca_days)),
        ("master key", cluster.master_key.clone()),
        ("data directory", cluster.data_dir.clone()),
        ("hypervisor", cluster.hypervisor.clone()),
        ("accel", cluster.accel.clone()),
        ("nic", cluster.nic.clone()),
        ("fence_command", cluster.fence_command.clone().unwrap_or_else(|| "none".to_owned())),
        ("master_netdev", cluster.master_netdev.clone().unwrap_or_else(|| "none".to_owned())),
        ("master_ip", cluster.master_ip.clone().unwrap_or_else(|| "none".to_owned())),
        (
            "resume_limit",
            match cluster.resume_limit_ms {
                0 => "none".to_owned(),
                ms => duration(ms),
            },
        ),
        (
            "copy_bandwidth",
            match cluster.copy_bandwidth {
                0 => "none".to_owned(),
                mib => format!("{mib} MiB/s"),
            },
        ),
        ("hooks_version", policy.version.map_or_else(|| "?".to_owned(), |version| version.to_string())),
        ("exit_codes", words::exit_codes(policy.exit_codes()).to_owned()),
        ("hook_on_error", words::on_error(policy.on_error()).to_owned()),
        ("hook_unreachable", words::allow_deny(policy.unreachable()).to_owned()),
        ("hook_timeout", words::allow_deny(policy.timeout()).to_owned()),
        ("hook_master_required", policy.master_required.map_or("?", words::yes_no).to_owned()),
        ("hook_timeout_max", policy.timeout_max_ms.map_or_else(|| "?".to_owned(), duration)),
        ("hook_warn_limit", policy.warn_ms.map_or_else(|| "?".to_owned(), duration)),
        ("hook_kill_limit", policy.kill_ms.map_or_else(|| "?".to_owned(), duration)),
        ("hook_phase_budget", policy.budget_ms.map_or_else(|| "none".to_owned(), duration)),
        ("hook_policy", hook_policy::directories(policy)),
        ("ganeti_compat", words::yes_no(cluster.ganeti_compat).to_owned()),
        ("ganeti_move", cluster.ganeti_move.clone().unwrap_or_else(|| "none".to_owned())),
    ];
    let allowed = Yaml::map([
        ("allowed commands", Yaml::texts(&cluster.allowed_commands)),
        ("allowed files", Yaml::texts(&cluster.allowed_files)),
        ("allowed paths", Yaml::texts(&cluster.allowed_paths)),
    ]);
    let lines: String = lines.iter().map(|(name, value)| aligned(name, value)).collect();
    lines + &allowed.render() + &defaults::yaml(cluster).render()
}

/// Formats a setting as a line of YAML. Counts and switches are not quoted, so that they load with their types.
fn aligned(name: &str, value: &str) -> String {
    let is_typed = value.parse::<u64>().is_ok() || value == "yes" || value == "no";
    let is_name = ["name", "master", "tags"].contains(&name);
    let value = if is_typed && !is_name { Yaml::Scalar(value.to_owned()) } else { Yaml::text_or_null(value) };
    format!("{:<22}{}", format!("{name}:"), value.inline().unwrap_or_default()).trim_end().to_owned() + "\n"
}

/// Converts to seconds in JSON: an integer where that is exact.
fn seconds(ms: u64) -> Json {
    if ms.is_multiple_of(1_000) {
        json!(ms / 1_000)
    } else {
        json!(std::time::Duration::from_millis(ms).as_secs_f64())
    }
}

/// The fields of `gnt-cluster client-cert list` without `-o`.
pub(crate) const CLIENT_DEFAULT: &[&str] = &["name", "role", "gateway", "ctime", "fingerprint"];

/// All fields of a client.
pub(crate) const CLIENT_FIELDS: &[Field<ClientInfo>] = &[
    field("name", "Name", |client: &ClientInfo| Value::text(&client.name)),
    field("role", "Role", |client: &ClientInfo| Value::text(&client.role)),
    field("gateway", "Gateway", |client: &ClientInfo| Value::Bool(client.gateway)),
    field("ctime", "CTime", |client: &ClientInfo| Value::Time(client.created_ms)),
    field("expires", "Expires", |client: &ClientInfo| Value::Time(leaf_expiry_ms(client.created_ms))),
    field("fingerprint", "Fingerprint", |client: &ClientInfo| Value::text(&client.fingerprint)),
    field("project", "Project", |client: &ClientInfo| Value::text(client.project())),
];

/// Whether a check found an error.
pub(crate) fn has_errors(check: &VerifyResponse) -> bool {
    check.findings.iter().any(|finding| finding.error)
}

/// A check's findings for people, and a line that sums them up.
pub(crate) fn verify_text(check: &VerifyResponse) -> String {
    let errors = check.findings.iter().filter(|finding| finding.error).count();
    let warnings = check.findings.len() - errors;
    let count = |count: usize, noun| counted(u64::try_from(count).unwrap_or(u64::MAX), noun);
    let groups = by_key(
        check
            .findings
            .iter()
            .map(|finding| ((finding.error, &finding.object_type, &finding.code, &finding.text), finding)),
    );
    let findings: String = groups.iter().map(|(_, group)| finding_line(group)).collect();
    let advice: String =
        check.advice.iter().map(|text| format!("advice: {}\n", visible_line(text))).collect();
    format!(
        "{findings}checked {} and {}: {}, {}\n{advice}",
        counted(check.nodes_checked, "node"),
        counted(check.instances_checked, "instance"),
        count(errors, "error"),
        count(warnings, "warning"),
    )
}

/// Formats findings that differ only in their object as one line. A script's output follows on lines of its own.
fn finding_line(group: &[&VerifyFinding]) -> String {
    let Some(finding) = group.first() else { return String::new() };
    let objects = distinct(group.iter().map(|finding| finding.object.as_str()));
    let plural = if objects.len() == 1 { "" } else { "s" };
    let text: Vec<String> = finding.text.lines().map(visible_line).collect();
    format!(
        "{}: {}{plural} {}: {}: {}\n",
        if finding.error { "error" } else { "warning" },
        finding.object_type,
        visible_line(&objects.join(", ")),
        finding.code,
        text.join("\n"),
    )
}

/// A check's findings as JSON.
pub(crate) fn verify_json(check: &VerifyResponse) -> Json {
    let findings = check.findings.iter().map(|finding| {
        json!({
            "error": finding.error,
            "object_type": finding.object_type,
            "object": finding.object,
            "code": finding.code,
            "text": finding.text,
            "script": finding.script.as_ref().map(script_json),
        })
    });
    json!({
        "findings": findings.collect::<Vec<_>>(),
        "nodes_checked": check.nodes_checked,
        "instances_checked": check.instances_checked,
        "advice": check.advice,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_with_the_same_cause_share_a_line() {
        let finding = |object: &str, text: &str| VerifyFinding {
            error: true,
            object_type: "node".into(),
            object: object.into(),
            code: "ENODEREACH".into(),
            text: text.into(),
            ..Default::default()
        };
        let findings =
            vec![finding("node1", "timeout"), finding("node2", "refused"), finding("node3", "timeout")];
        let check = VerifyResponse { findings, nodes_checked: 3, ..VerifyResponse::default() };
        let expected = "\
error: nodes node1, node3: ENODEREACH: timeout
error: node node2: ENODEREACH: refused
checked 3 nodes and 0 instances: 3 errors, 0 warnings
";
        assert_eq!(verify_text(&check), expected);
        assert_eq!(verify_json(&check)["findings"].as_array().unwrap().len(), 3);
    }

    #[test]
    fn findings_are_told_and_summed_up() {
        let finding = |error, code: &str| VerifyFinding {
            error,
            object_type: "node".into(),
            object: "node3".into(),
            code: code.into(),
            text: "connection refused".into(),
            ..Default::default()
        };
        let check = VerifyResponse {
            findings: vec![finding(true, "ENODEREACH"), finding(false, "WSKEW")],
            nodes_checked: 3,
            instances_checked: 1,
            advice: vec!["have three".into()],
        };
        let expected = "\
error: node node3: ENODEREACH: connection refused
warning: node node3: WSKEW: connection refused
checked 3 nodes and 1 instance: 1 error, 1 warning
advice: have three
";
        assert_eq!(verify_text(&check), expected);
        assert!(has_errors(&check));
        assert!(!has_errors(&VerifyResponse { findings: vec![finding(false, "WSKEW")], ..check.clone() }));
        assert_eq!(verify_json(&check)["findings"][0]["code"], json!("ENODEREACH"));
    }

    #[test]
    fn the_clusters_parameters_are_shown() {
        let cluster = ClusterInfo {
            name: "dev".into(),
            hooks: Some(HookPolicy {
                exit_codes: 2,
                on_error: 0,
                unreachable: 1,
                timeout: 2,
                master_required: Some(true),
                timeout_max_ms: Some(86_400_000),
                kill_ms: Some(5_000),
                ..HookPolicy::default()
            }),
            ..ClusterInfo::default()
        };
        let text = cluster_text(&cluster);
        for line in [
            "exit_codes:           graded\n",
            "hook_on_error:        default\n",
            "hook_unreachable:     allow\n",
            "hook_timeout:         deny\n",
            "hook_master_required: yes\n",
            "hook_timeout_max:     24 h\n",
            "hook_kill_limit:      5 s\n",
            "hook_phase_budget:    none\n",
        ] {
            assert!(text.contains(line), "{line}{text}");
        }
        assert_eq!(cluster_json(&cluster)["hooks"]["hook_master_required"], json!(true));
        assert_eq!(cluster_json(&cluster)["hooks"]["exit_codes"], json!("graded"));
    }
}
