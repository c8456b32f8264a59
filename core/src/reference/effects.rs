//! The effects that each operation can have, collected from its examples.

use std::collections::BTreeSet;

use crate::ops::{
    CheckInput, ClusterModify, EffectKind, InstanceAdd, InstanceFailover, InstanceModify, InstanceMove,
    InstanceRemove, InstanceRestore, JobFacts, NetworkAdd, Op, Operation, ROWS, Row, SnapshotRollback,
    StandbyUpdate, all_examples,
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OperationEffects {
    pub row: &'static Row,
    pub kinds: BTreeSet<EffectKind>,
    /// Whether it submits jobs, which have their own effects.
    pub submits: bool,
    /// Whether it can have further effects, because it records what it finds or repeats another job's calls.
    pub is_open: bool,
}

/// The operations that reconfigure an instance only in a situation that no example has: a move to a group in which a network has
/// another link, and the restore of a backup without Secure Boot or a TPM.
const ALSO_RECONFIGURE: [Row; 3] = [InstanceFailover::ROW, InstanceMove::ROW, InstanceRestore::ROW];

/// The operations that change the firewall if an instance or a network has security groups, which their examples lack.
const ALSO_CHANGE_FIREWALL: [Row; 7] = [
    InstanceAdd::ROW,
    InstanceModify::ROW,
    InstanceRemove::ROW,
    SnapshotRollback::ROW,
    NetworkAdd::ROW,
    ClusterModify::ROW,
    StandbyUpdate::ROW,
];

/// Lists all operations, in the order of the table.
pub fn operation_effects() -> Vec<OperationEffects> {
    let empty = |row| OperationEffects { row, kinds: BTreeSet::new(), submits: false, is_open: false };
    let mut all = Vec::from_iter(ROWS.iter().map(empty));
    for (cluster, context, op) in all_examples() {
        let given = CheckInput {
            cluster: &cluster,
            context: &context,
            local: &cluster.master,
            undone: &[],
            hosts: None,
        };
        let prepared =
            op.prepare(given, &JobFacts::example(17)).expect("an operation's own examples pass its check");
        let entry = all.iter_mut().find(|it| it.row == op.row()).expect("every operation has a row");
        entry.kinds.extend(prepared.effects.kinds);
        entry.kinds.extend(ALSO_RECONFIGURE.contains(op.row()).then_some(EffectKind::Reconfigure));
        entry.kinds.extend(ALSO_CHANGE_FIREWALL.contains(op.row()).then_some(EffectKind::ChangeFirewall));
        entry.submits |= !prepared.plan.follow_ups.is_empty();
        entry.is_open |= matches!(op, Op::ClusterReconcile(_) | Op::JobRepair(_));
    }
    all
}
