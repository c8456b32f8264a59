//! The hook rules as pure functions: what a result means, which nodes run hooks, and with which environment.
//!
//! The rule numbers (`R1`, `E4`, ...) refer to `docs/hooks/rules.md`, and those with a C to `docs/hooks/copies.md`.

mod env;
mod identical;
mod mode;
mod origins;
mod output_limit;
mod policy;
mod report;
mod reports;
mod script_count;
mod script_name;
mod set;
mod timeouts;
mod timestamp;
mod verdict;
mod version;

pub use env::{
    DELAY_VARIABLE, DRILL_DIRECTORY, DRILL_PREFIX, Env, EnvError, GLOBAL_PREFIX, HookPhase,
    OPERATION_VARIABLE, PHASE_FAILED, PHASE_POST, PHASE_PRE, PLACE_DIRECTORY, PLACE_PREFIX, ROLL_DIRECTORY,
    ROLL_PREFIX, SCRIPT_PATH, VARIABLE_PREFIX,
};
pub use identical::{GROUP_MIN, group_identical};
pub use mode::{ScriptMode, ScriptModeError};
pub use origins::{HookOrigin, HookOrigins, hides_copy};
pub use output_limit::{NodeOutput, PHASE_OUTPUT_BYTES_MAX, SCRIPTS_MAX, limit_output};
pub use policy::{
    BUDGET_MS_MIN, Class, DeferLimits, DirectoryPolicy, EXIT_DEFER, ExitCodes, HookPolicy, OnError,
    OnTimeout, OnUnreachable,
};
pub use report::{
    Captured, HookResult, NodeAnswer, NodeReport, NotReached, ScriptOutcome, ScriptResult, SkipReason,
    Skipped,
};
pub use reports::Reports;
pub use script_count::{SCRIPTS_COUNTED_MAX, TooManyScripts, check_script_count};
pub use script_name::{is_good_byte, skipped_by_name};
pub use set::{
    Digest, DigestError, HookSet, SET_BYTES_MAX, SET_ENTRIES_MAX, SET_MODE_MASK, SET_PATH_BYTES_MAX,
    SetEntry, SetError, SetTarget, check_set_path,
};
pub use timeouts::{
    KILL_DEFAULT_MS, LimitBounds, OwnLimits, ScriptLimits, TIMEOUT_MAX_DEFAULT_MS, WARN_DEFAULT_MS,
    script_limits,
};
pub use timestamp::timestamp;
pub(crate) use verdict::summaries;
pub use verdict::{Guards, Objection, Rules, Submitter, Verdict, fold_post, fold_pre};
pub use version::{HOOKS_VERSION_FILE, HooksVersion};
