//! Linux facilities that all daemons share: files and locks, one-line errors, configuration files and their reload,
//! logging, notifying systemd, and starting and killing programs. This crate contains no cluster logic.

pub mod addresses;
mod clock;
mod config;
mod config_changes;
mod error_chain;
mod files;
pub mod ganeti;
mod hex;
pub mod hook_scan;
pub mod hook_scripts;
mod hook_store;
mod level;
mod lock;
mod logging;
mod memory;
pub mod mounts;
mod no_proxy;
mod old_state;
mod pace;
mod pci;
mod processes;
mod program;
pub mod read_at;
mod refusals;
pub mod reload;
mod spawn;
pub mod systemd;
pub mod tar;
pub mod tasks;
mod throttle;
mod unexecutable;
mod user_file;
mod version;
mod versioned;
pub mod web;

pub use self::{
    clock::{boot_clock, wall_clock_ms},
    config::{Config, ConfigError, DATA_CERTIFICATES, Daemon, SOCKET_PATH_BYTES_MAX},
    error_chain::error_chain,
    files::{
        FileError, MODE_PRIVATE, MODE_PUBLIC, failed, make_dir, make_private_dir, read_if_there, read_text,
        remove_dir, remove_file, remove_file_durably, sync_all_below, sync_dir, write_atomic, write_whole,
    },
    hex::{hex_bytes, hex_of},
    hook_store::{HookStore, HookStoreError, digest_of, set_digest},
    level::{ClusterLevel, Level},
    lock::{FileLock, lock, lock_read, lock_write, take_lock},
    logging::{Log, LogFormat, LoggingError, init_logging},
    memory::return_memory_regularly,
    no_proxy::bypasses_proxy,
    old_state::{keep_old_state, keep_old_state_with, old_state, remove_old_state},
    pace::Pace,
    pci::PciMap,
    processes::{
        GRACE, ProcessId, Status, SurvivedKill, adopt_orphans, adopts_orphans, await_without_argument,
        boot_id, end_remains, end_session, has_living_children, left_behind,
    },
    program::{
        Command, End, Leftovers, Limits, OpenFiles, end_writers, end_writing_scripts, find_program,
        output_of, spawn_detached,
    },
    refusals::log_refusal,
    spawn::{Exit, Fork, PreparedProcess, Process, Program, exited, fork, prepare_process, spawn},
    throttle::Throttle,
    unexecutable::{check_interpreter, env_program, reason as why_not_executable},
    user_file::{CONFIG_BYTES_MAX, Line, PEM_BYTES_MAX, UserFile, UserFileError, decode_text},
    version::{VERSION, is_older_release},
    versioned::{FormatError, JsonFormat, MEMBER_FILE, NODE_FILE, NewerFormat, check_whole},
};
