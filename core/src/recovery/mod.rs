//! The rules of write guards and their timing, and the conditions under which automatic recovery (`on_failure=recover`) may
//! start a guest on another node. `docs/internals/adr/0015-automatic-recovery.md` describes the protocol.

mod conditions;
mod guard;

pub use self::{
    conditions::{
        CANDIDATES_MIN, RECOVERIES_MAX, WAIT_ADVICE, check_candidates, check_proof, check_rate,
        check_storage, is_covered,
    },
    guard::{FREEZE_WAIT_MS, GuardAction, GuardReport, LEASE_CHECK_MS, LEASE_MS, Permit},
};
pub use crate::{calls::Guard, model::GuardRecord};
