//! Implementation of `gnt-backup standby` and `gnt-backup promote`.

use muster_core::ops::{BackupPromote, StandbyFollow, StandbySettings, StandbyUpdate};

use super::{
    confirm::{confirm_unless, is_asked},
    operation::{OperationBatch, carry_out},
    remote,
};
use crate::{
    args::{
        ConnectionFlags, OperationFlags, merged,
        standby::{FollowFlags, PromoteFlags, StandbyVerb},
    },
    exit::Failure,
    output::{fields::select, print, remotes as render},
};

pub(super) async fn run(connection: &ConnectionFlags, verb: StandbyVerb) -> Result<(), Failure> {
    if let StandbyVerb::List(flags) = &verb {
        let selection = select(render::STANDBY_FIELDS, render::STANDBY_DEFAULT, flags)?;
        return print(&selection.render(&remote::fetch(connection).await?.standbys)?);
    }
    carry_out(connection, asked(verb)?.expect("the list has returned")).await
}

fn follow(flags: FollowFlags) -> Result<OperationBatch, Failure> {
    let settings = StandbySettings {
        every_ms: flags.every,
        max_age_ms: flags.max_age,
        instances: flags.instances,
        all_instances: flags.all,
        pool: flags.pool,
        pools: flags.map_pool.into_iter().collect(),
        networks: flags.map_network.into_iter().collect(),
        projects: flags.map_project.into_iter().collect(),
        hv: merged(&flags.hv.hv)?,
        be: merged(&flags.be.be)?,
    };
    Ok(OperationBatch::one(StandbyFollow { remote: flags.remote, settings, stop: false }, flags.operation))
}

/// Returns the operation that a verb asks for; `None` for one that shows something.
pub(super) fn asked(verb: StandbyVerb) -> Result<Option<OperationBatch>, Failure> {
    Ok(Some(match verb {
        StandbyVerb::Follow(flags) => follow(*flags)?,
        StandbyVerb::Unfollow { remote, operation } => OperationBatch::one(
            StandbyFollow { remote, settings: StandbySettings::default(), stop: true },
            operation,
        ),
        StandbyVerb::Update { name, remote, source, node, placement, operation } => {
            let update = StandbyUpdate {
                remote,
                source,
                node,
                placement: placement.into(),
                ..StandbyUpdate::new(name)
            };
            OperationBatch::one(update, operation)
        }
        StandbyVerb::List(_) => return Ok(None),
    }))
}

/// Returns the promotion, which the user has confirmed.
pub(super) fn promotion(flags: PromoteFlags) -> OperationBatch {
    let PromoteFlags { names, all, remote, planned, no_update, ignore_consistency, start, operation, .. } =
        flags;
    let op = BackupPromote {
        instances: names,
        all,
        remote,
        source_is_stopped: true,
        planned,
        ignore_consistency,
        no_update,
        start,
        ..BackupPromote::default()
    };
    OperationBatch::one(op, operation)
}

pub(super) async fn promote(connection: &ConnectionFlags, flags: PromoteFlags) -> Result<(), Failure> {
    // A dry run says how old the data is. One instance that would fail must not hold up the others.
    if is_asked(flags.source_is_stopped, &flags.operation) && flags.operation.depend.is_empty() {
        let operation = OperationFlags {
            dry_run: true,
            submit: false,
            json: false,
            print_jobid: false,
            ..flags.operation.clone()
        };
        match carry_out(connection, promotion(PromoteFlags { operation, ..flags.clone() })).await {
            Err(Failure::Told) if flags.all || flags.names.len() > 1 => {}
            tried => tried?,
        }
    }
    let question = "The sources must be stopped, and stay so: two copies of a guest would use the same addresses, and diverge.";
    confirm_unless("--source-is-stopped", question, flags.source_is_stopped, &flags.operation)?;
    carry_out(connection, promotion(flags)).await
}
