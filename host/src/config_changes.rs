//! The effect of a reload on each key of `noded.toml` and `masterd.toml`.

use crate::{
    Config, ConfigError, Daemon, Log,
    reload::{
        Changes,
        Effect::{self, Applied, Ignored, NeedsRestart},
        ReloadResult,
    },
};

impl Config {
    /// Returns the configuration that the daemon would have after a restart.
    ///
    /// # Errors
    /// When the file has become invalid.
    pub fn read_again(&self, daemon: Daemon) -> Result<Config, ConfigError> {
        Config::load(daemon, Some(self.file.as_path()).filter(|file| *file != daemon.config_file()))
    }

    /// Reads the file again, takes the values that a running daemon can apply, and reopens the log.
    ///
    /// # Errors
    /// When the file is invalid or the log cannot be opened; nothing is changed then.
    pub fn reload(&mut self, daemon: Daemon, log: &Log) -> ReloadResult {
        let (merged, changes) = self.merge(daemon, self.read_again(daemon)?);
        log.reopen(merged.log.as_deref())?;
        *self = merged;
        Ok(changes)
    }

    fn merge(&self, daemon: Daemon, new: Config) -> (Config, Changes) {
        let by_daemon = |master: Effect, node: Effect| match daemon {
            Daemon::Master => master,
            Daemon::Node => node,
        };
        let node = |effect| by_daemon(Ignored("it belongs in noded.toml"), effect);
        let master = |effect| by_daemon(effect, Ignored("it belongs in masterd.toml"));
        let advertise = by_daemon(
            NeedsRestart,
            Ignored("only `join` reads it; `gnt-node modify --address` changes a node's address"),
        );
        let mut changes = Changes::new(&self.file);
        macro_rules! merged {
            ($($key:ident: $effect:expr,)*) => {
                Config {
                    file: new.file,
                    $($key: changes.merge(stringify!($key), $effect, &self.$key, new.$key),)*
                }
            };
        }
        let merged = merged! {
            name: by_daemon(NeedsRestart, Ignored("only `join` reads it, and a node keeps its name")),
            listen: NeedsRestart,
            advertise: advertise,
            state_dir: NeedsRestart,
            run_dir: NeedsRestart,
            log: Applied,
            hooks_source: master(Applied),
            hooks_on_change: master(Applied),
            allocator_dir: master(NeedsRestart),
            hook_output_days: node(Applied),
            hook_output_mib: node(Applied),
            os_dir: node(Applied),
            os_search_path: node(Applied),
            tap_script: node(Applied),
            restic_program: node(NeedsRestart),
            guestfish_program: node(NeedsRestart),
            backup_reader_idle_s: node(NeedsRestart),
            replica_timeout_s: node(Applied),
            trash_limit_percent: node(NeedsRestart),
            hooks_dir: node(NeedsRestart),
            storage_dir: node(NeedsRestart),
            shared_storage_dir: node(NeedsRestart),
            extstorage_dirs: node(NeedsRestart),
            export_dir: node(NeedsRestart),
            host_root: node(NeedsRestart),
            guest_uids: node(NeedsRestart),
            pci_devices: node(NeedsRestart),
        };
        (merged, changes)
    }
}
