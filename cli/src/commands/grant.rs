//! Implementation of `gnt-grant`.

use muster_client::Master;
use muster_proto::v1::{GrantAdd, GrantRemove, operation::Operation};

use super::{
    operation::{self, OperationBatch},
    project,
    user::list_access,
};
use crate::{
    args::{
        ConnectionFlags,
        grant::{GrantKey, GrantVerb},
    },
    exit::Failure,
    output::{
        access::{GRANT_DEFAULT, GRANT_FIELDS},
        fields::select,
        print,
    },
};

pub(super) async fn run(connection: &ConnectionFlags, verb: GrantVerb) -> Result<(), Failure> {
    let GrantVerb::List { project, list } = verb else {
        return operation::carry_out(connection, asked(verb).expect("the other verbs are operations")).await;
    };
    let selection = select(GRANT_FIELDS, GRANT_DEFAULT, &list)?;
    let master = Master::connect(connection).await?;
    let mut grants = list_access(&master).await?.grants;
    project::retain(&master, &project, &mut grants, GrantAdd::project).await?;
    print(&selection.render(&grants)?)
}

/// Returns the operation that a verb asks for; `None` for one that shows something.
pub(super) fn asked(verb: GrantVerb) -> Option<OperationBatch> {
    let (message, flags) = match verb {
        GrantVerb::Add { key, role, operation } => {
            let GrantRemove { subject, is_group, project } = to_wire(key);
            let role = role.as_str().to_owned();
            (Operation::GrantAdd(GrantAdd { subject, is_group, project, role }), operation)
        }
        GrantVerb::Remove { key, operation } => (Operation::GrantRemove(to_wire(key)), operation),
        GrantVerb::List { .. } => return None,
    };
    Some(OperationBatch::message(message, flags))
}

fn to_wire(key: GrantKey) -> GrantRemove {
    GrantRemove {
        is_group: key.group.is_some(),
        subject: key.user.or(key.group).expect("clap requires a subject"),
        project: key.project.map(Into::into),
    }
}
