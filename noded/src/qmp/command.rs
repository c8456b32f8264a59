//! The QMP commands that this daemon sends, each with the types of its arguments and of its reply.
//!
//! The options of block nodes, devices and objects are JSON, because command lines use the same descriptions.
//! The commands for a guest's run state and the list of its block jobs are private to their owners,
//! `run_state` and `block_jobs`.

use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{
    QmpError,
    reply::{
        Accelerators, Balloon, BlockDevice, BlockExport, BlockGraph, BlockNode, BlockStats, Capability,
        Chardev, Cpu, CpuExpansion, CpuPlace, Kvm, MachineUuid, MigrationInfo, MigrationParameters,
        OspmStatus, Property, VersionInfo, VncServer,
    },
};

/// A command whose reply is an `R`.
#[must_use]
pub(crate) struct Command<R = ()> {
    pub(super) name: &'static str,
    pub(super) arguments: Value,
    pub(super) awaits_flush: bool,
    parse: fn(Value) -> serde_json::Result<R>,
}

impl Command {
    /// Describes a command whose reply has no content.
    pub(crate) fn action(name: &'static str, arguments: Value) -> Self {
        Command { name, arguments, awaits_flush: false, parse: |_| Ok(()) }
    }
}

impl<R> Command<R> {
    pub(crate) fn query(name: &'static str, arguments: Value) -> Self
    where
        R: DeserializeOwned,
    {
        Command { name, arguments, awaits_flush: false, parse: serde_json::from_value }
    }

    /// Gives it, and the commands behind it, up to [`super::FLUSH_LIMIT`].
    pub(crate) fn awaiting_flush(self) -> Self {
        Command { awaits_flush: true, ..self }
    }

    pub(super) fn decode(&self, reply: Value) -> Result<R, QmpError> {
        (self.parse)(reply)
            .map_err(|error| QmpError::Protocol(format!("the reply to {}: {error}", self.name)))
    }
}

// The machine.

pub(crate) fn quit() -> Command {
    Command::action("quit", Value::Null)
}

pub(crate) fn system_powerdown() -> Command {
    Command::action("system_powerdown", Value::Null)
}

pub(crate) fn system_reset() -> Command {
    Command::action("system_reset", Value::Null)
}

pub(crate) fn system_wakeup() -> Command {
    Command::action("system_wakeup", Value::Null)
}

pub(crate) fn set_reboot_action(action: &str) -> Command {
    Command::action("set-action", json!({ "reboot": action }))
}

pub(crate) fn query_balloon() -> Command<Balloon> {
    Command::query("query-balloon", Value::Null)
}

pub(crate) fn query_kvm() -> Command<Kvm> {
    Command::query("query-kvm", Value::Null)
}

/// Replaces `query-kvm`, which QEMU 11 deprecates.
pub(crate) fn query_accelerators() -> Command<Accelerators> {
    Command::query("query-accelerators", Value::Null)
}

pub(crate) fn query_version() -> Command<VersionInfo> {
    Command::query("query-version", Value::Null)
}

pub(crate) fn query_cpus() -> Command<Vec<Cpu>> {
    Command::query("query-cpus-fast", Value::Null)
}

pub(crate) fn query_hotpluggable_cpus() -> Command<Vec<CpuPlace>> {
    Command::query("query-hotpluggable-cpus", Value::Null)
}

pub(crate) fn query_acpi_ospm_status() -> Command<Vec<OspmStatus>> {
    Command::query("query-acpi-ospm-status", Value::Null)
}

/// Asks the guest to keep so many bytes.
pub(crate) fn balloon(bytes: u64) -> Command {
    Command::action("balloon", json!({ "value": bytes }))
}

/// Lists all CPU features, and whether a model has each.
pub(crate) fn expand_cpu_model(name: &str) -> Command<CpuExpansion> {
    Command::query("query-cpu-model-expansion", json!({ "type": "static", "model": { "name": name } }))
}

pub(crate) fn query_uuid() -> Command<MachineUuid> {
    Command::query("query-uuid", Value::Null)
}

pub(crate) fn query_chardev() -> Command<Vec<Chardev>> {
    Command::query("query-chardev", Value::Null)
}

pub(crate) fn query_vnc_servers() -> Command<Vec<VncServer>> {
    Command::query("query-vnc-servers", Value::Null)
}

/// Serves VNC without a password on the descriptor that is passed with it.
pub(crate) fn add_vnc_client() -> Command {
    Command::action("add_client", json!({ "protocol": "vnc", "skipauth": true }))
}

pub(crate) fn closefd(name: &str) -> Command {
    Command::action("closefd", json!({ "fdname": name }))
}

// Objects and devices.

pub(crate) fn object_add(options: Value) -> Command {
    Command::action("object-add", options)
}

pub(crate) fn object_del(id: &str) -> Command {
    Command::action("object-del", json!({ "id": id }))
}

pub(crate) fn device_add(options: Value) -> Command {
    Command::action("device_add", options)
}

pub(crate) fn device_del(id: &str) -> Command {
    Command::action("device_del", json!({ "id": id }))
}

pub(crate) fn netdev_add(options: Value) -> Command {
    Command::action("netdev_add", options)
}

pub(crate) fn netdev_del(id: &str) -> Command {
    Command::action("netdev_del", json!({ "id": id }))
}

pub(crate) fn qom_list(path: &str) -> Command<Vec<Property>> {
    Command::query("qom-list", json!({ "path": path }))
}

pub(crate) fn qom_get<R: DeserializeOwned>(path: &str, property: &str) -> Command<R> {
    Command::query("qom-get", json!({ "path": path, "property": property }))
}

pub(crate) fn qom_set(path: &str, property: &str, value: &str) -> Command {
    Command::action("qom-set", json!({ "path": path, "property": property, "value": value }))
}

// Block nodes.

pub(crate) fn query_block() -> Command<Vec<BlockDevice>> {
    Command::query("query-block", Value::Null)
}

pub(crate) fn query_blockstats() -> Command<Vec<BlockStats>> {
    Command::query("query-blockstats", Value::Null)
}

pub(crate) fn query_named_block_nodes() -> Command<Vec<BlockNode>> {
    Command::query("query-named-block-nodes", json!({ "flat": true }))
}

pub(crate) fn query_block_graph() -> Command<BlockGraph> {
    Command::query("x-debug-query-block-graph", Value::Null)
}

pub(crate) fn blockdev_add(options: Value) -> Command {
    Command::action("blockdev-add", options)
}

pub(crate) fn blockdev_del(node: &str) -> Command {
    Command::action("blockdev-del", json!({ "node-name": node }))
}

pub(crate) fn blockdev_force_open_tray(id: &str) -> Command {
    Command::action("blockdev-open-tray", json!({ "id": id, "force": true }))
}

pub(crate) fn blockdev_close_tray(id: &str) -> Command {
    Command::action("blockdev-close-tray", json!({ "id": id }))
}

pub(crate) fn blockdev_remove_medium(id: &str) -> Command {
    Command::action("blockdev-remove-medium", json!({ "id": id }))
}

pub(crate) fn blockdev_insert_medium(id: &str, node: &str) -> Command {
    Command::action("blockdev-insert-medium", json!({ "id": id, "node-name": node }))
}

pub(crate) fn remove_fd(set: u64) -> Command {
    Command::action("remove-fd", json!({ "fdset-id": set }))
}

pub(crate) fn blockdev_reopen(options: &[Value]) -> Command {
    Command::action("blockdev-reopen", json!({ "options": options }))
}

/// Activates all nodes. QEMU has this command since 10.0.
pub(crate) fn blockdev_set_active() -> Command {
    Command::action("blockdev-set-active", json!({ "active": true }))
}

pub(crate) fn block_resize(node: &str, bytes: u64) -> Command {
    Command::action("block_resize", json!({ "node-name": node, "size": bytes }))
}

/// Runs a `qemu-io` request on a node. The reply does not say whether it has failed.
pub(crate) fn qemu_io(node: &str, request: &str) -> Command<String> {
    Command::query(
        "human-monitor-command",
        json!({ "command-line": format!("qemu-io {node} \"{request}\"") }),
    )
}

/// Limits a device's requests and bytes per second; 0 lifts a limit. The device gets a throttle group of its own.
pub(crate) fn block_set_io_throttle(device: &str, iops: u64, bytes: u64) -> Command {
    let limits = json!({
        "id": device, "group": device, "iops": iops, "iops_rd": 0, "iops_wr": 0, "bps": bytes, "bps_rd": 0, "bps_wr": 0,
    });
    Command::action("block_set_io_throttle", limits)
}

/// Closes the connection of an NBD node.
pub(crate) fn yank_node(node: &str) -> Command {
    Command::action("yank", json!({ "instances": [{ "type": "block-node", "node-name": node }] }))
}

pub(crate) fn nbd_server_start(fd_name: &str) -> Command {
    Command::action("nbd-server-start", json!({ "addr": { "type": "fd", "data": { "str": fd_name } } }))
}

pub(crate) fn nbd_server_stop() -> Command {
    Command::action("nbd-server-stop", Value::Null)
}

/// Exports a node by NBD, read-only and under its own name.
pub(crate) fn block_export_add(node: &str, bitmaps: &[String]) -> Command {
    Command::action(
        "block-export-add",
        json!({ "type": "nbd", "id": node, "node-name": node, "bitmaps": bitmaps }),
    )
}

/// Removes an export in the safe mode.
pub(crate) fn block_export_del(id: &str) -> Command {
    Command::action("block-export-del", json!({ "id": id, "mode": "safe" }))
}

pub(crate) fn query_block_exports() -> Command<Vec<BlockExport>> {
    Command::query("query-block-exports", Value::Null)
}

// Dirty bitmaps.

/// The address of a dirty bitmap.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Bitmap {
    pub(crate) node: String,
    pub(crate) name: String,
}

pub(crate) fn bitmap_add(Bitmap { node, name }: &Bitmap, granularity: u64) -> Command {
    Command::action(
        "block-dirty-bitmap-add",
        json!({ "node": node, "name": name, "granularity": granularity }),
    )
}

/// Adds a bitmap that records no writes.
pub(crate) fn bitmap_add_disabled(Bitmap { node, name }: &Bitmap, granularity: u64) -> Command {
    Command::action(
        "block-dirty-bitmap-add",
        json!({ "node": node, "name": name, "granularity": granularity, "disabled": true }),
    )
}

pub(crate) fn bitmap_merge(target: &Bitmap, sources: &[Bitmap]) -> Command {
    Command::action(
        "block-dirty-bitmap-merge",
        json!({ "node": target.node, "target": target.name, "bitmaps": sources }),
    )
}

pub(crate) fn bitmap_clear(bitmap: &Bitmap) -> Command {
    Command::action("block-dirty-bitmap-clear", json!(bitmap))
}

pub(crate) fn bitmap_remove(bitmap: &Bitmap) -> Command {
    Command::action("block-dirty-bitmap-remove", json!(bitmap))
}

// Block jobs.

/// The part of a disk that a mirror copies at its start.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum InitialCopy {
    Top,
    None,
}

/// The arguments that differ between mirrors.
#[derive(Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct MirrorOptions {
    pub(crate) job_id: String,
    pub(crate) device: String,
    pub(crate) target: String,
    pub(crate) sync: InitialCopy,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) filter_node_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) granularity: Option<u64>,
    /// The limit of the initial copy in bytes per second; 0 for none.
    pub(crate) speed: u64,
}

/// Starts a synchronous mirror that never ends by itself.
pub(crate) fn blockdev_mirror(options: &MirrorOptions) -> Command {
    let mut options = json!(options);
    options["copy-mode"] = json!("write-blocking");
    options["auto-dismiss"] = json!(false);
    // These pause the job, not the guest.
    options["on-source-error"] = json!("stop");
    options["on-target-error"] = json!("stop");
    Command::action("blockdev-mirror", options)
}

/// Starts a job that copies the chunks of a bitmap from its node, and never ends by itself.
pub(crate) fn blockdev_backup(
    id: &str,
    chunks: &Bitmap,
    target: &str,
    filter: &str,
    mib_per_s: u32,
) -> Command {
    let arguments = json!({
        "job-id": id, "device": chunks.node, "target": target, "filter-node-name": filter,
        "sync": "bitmap", "bitmap": chunks.name, "bitmap-mode": "never",
        "auto-finalize": false, "auto-dismiss": false, "speed": u64::from(mib_per_s) << 20,
        // The writes of all guests with a replica on that node wait behind these requests, and it has up to eight resyncs.
        "x-perf": { "max-workers": 2, "max-chunk": 1 << 20 },
    });
    Command::action("blockdev-backup", arguments)
}

/// Ends a job. A mirror that is ready first completes its copy.
pub(crate) fn block_job_cancel(id: &str) -> Command {
    Command::action("block-job-cancel", json!({ "device": id }))
}

pub(crate) fn block_job_force_cancel(id: &str) -> Command {
    Command::action("block-job-cancel", json!({ "device": id, "force": true }))
}

pub(crate) fn job_pause(id: &str) -> Command {
    Command::action("job-pause", json!({ "id": id }))
}

pub(crate) fn job_cancel(id: &str) -> Command {
    Command::action("job-cancel", json!({ "id": id }))
}

pub(crate) fn job_dismiss(id: &str) -> Command {
    Command::action("job-dismiss", json!({ "id": id }))
}

// Migration.

pub(crate) fn query_migrate() -> Command<MigrationInfo> {
    // A migration flushes the disks and sends its last pass with the main loop locked.
    Command::query("query-migrate", Value::Null).awaiting_flush()
}

pub(crate) fn query_migrate_parameters() -> Command<MigrationParameters> {
    Command::query("query-migrate-parameters", Value::Null)
}

pub(crate) fn query_migrate_capabilities() -> Command<Vec<Capability>> {
    Command::query("query-migrate-capabilities", Value::Null)
}

pub(crate) fn migrate_set_capabilities(capabilities: &[Capability]) -> Command {
    Command::action("migrate-set-capabilities", json!({ "capabilities": capabilities }))
}

pub(crate) fn migrate_set_limits(bytes_per_second: u64, downtime_ms: u32) -> Command {
    Command::action(
        "migrate-set-parameters",
        json!({ "max-bandwidth": bytes_per_second, "downtime-limit": downtime_ms }),
    )
}

pub(crate) fn migrate_set_channels(count: u8) -> Command {
    Command::action("migrate-set-parameters", json!({ "multifd-channels": count }))
}

pub(crate) fn migrate_set_tls_client(credentials: &str, hostname: &str) -> Command {
    Command::action("migrate-set-parameters", json!({ "tls-creds": credentials, "tls-hostname": hostname }))
}

pub(crate) fn migrate_set_tls_server(credentials: &str, peers: &str) -> Command {
    Command::action("migrate-set-parameters", json!({ "tls-creds": credentials, "tls-authz": peers }))
}

pub(crate) fn migrate(uri: &str) -> Command {
    Command::action("migrate", json!({ "uri": uri }))
}

pub(crate) fn migrate_incoming(uri: &str) -> Command {
    Command::action("migrate-incoming", json!({ "uri": uri }))
}

pub(crate) fn migrate_continue() -> Command {
    Command::action("migrate-continue", json!({ "state": "pre-switchover" }))
}

pub(crate) fn migrate_cancel() -> Command {
    Command::action("migrate_cancel", Value::Null).awaiting_flush()
}

/// Closes the connection of a migration.
pub(crate) fn yank_migration() -> Command {
    Command::action("yank", json!({ "instances": [{ "type": "migration" }] }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_field_is_an_error_and_an_unknown_one_is_not() {
        assert!(query_kvm().decode(json!({ "enabled": true, "new": 1 })).unwrap().enabled);
        let error = query_kvm().decode(json!({})).unwrap_err().to_string();
        assert!(error.ends_with("the reply to query-kvm: missing field `enabled`"), "{error}");
    }
}
