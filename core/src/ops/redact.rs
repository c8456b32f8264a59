//! Removes secrets from an operation before it is shown.

use super::{InstanceAdd, InstanceRebuild, Op};
use crate::{
    cloud_init::{CloudInitChange, UserData},
    params::{ParamChange, PrivateOsParams, SecretOsParams},
};

fn redact(cloud_init: &mut CloudInitChange, private: &mut ParamChange<PrivateOsParams>) {
    cloud_init.user_data = cloud_init.user_data.as_ref().map(UserData::redacted);
    *private = private.redacted();
}

fn redact_add(op: &mut InstanceAdd) {
    op.source.iter_mut().for_each(|source| (source.found, source.ganeti) = (None, None));
    redact(&mut op.cloud_init, &mut op.os_params_private);
    op.os_params_secret = SecretOsParams(op.os_params_secret.0.redacted());
}

impl Op {
    /// Returns the operation as readers may see it: without user data, and without the values of private and secret OS
    /// parameters.
    #[must_use]
    pub fn redacted(&self) -> Op {
        let mut shown = self.clone();
        if let Op::InstanceAdd(op) = &mut shown {
            redact_add(op);
        } else if let Op::InstanceMultiAlloc(op) = &mut shown {
            op.found.clear();
            op.instances.iter_mut().for_each(redact_add);
        } else if let Op::InstanceReinstall(op) | Op::InstanceRebuild(InstanceRebuild { reinstall: op, .. }) =
            &mut shown
        {
            redact(&mut op.cloud_init, &mut op.os_params_private);
            op.os_params_secret = SecretOsParams(op.os_params_secret.0.redacted());
        } else if let Op::InstanceModify(op) = &mut shown {
            redact(&mut op.cloud_init, &mut op.os_params_private);
        } else if let Op::OsModify(op) = &mut shown {
            op.os_params_private = op.os_params_private.redacted();
        } else if let Op::GanetiClusterImport(op) = &mut shown {
            op.found = None;
        } else if let Op::ClusterReconcile(op) = &mut shown {
            op.found = None;
        } else if let Op::GanetiFinish(op) = &mut shown {
            op.found = None;
        } else if let Op::GanetiInstanceImport(op) = &mut shown {
            op.found = None;
        } else if let Op::GanetiGiveBack(op) = &mut shown {
            op.master = None;
        }
        shown
    }
}

#[cfg(test)]
mod tests {
    use crate::ops::{all_examples, examples};

    #[test]
    fn no_example_shows_its_secret() {
        let has_secret = |json: String| json.contains(examples::SECRET);
        let mut found = 0;
        for (cluster, context, op) in all_examples() {
            found += usize::from(has_secret(serde_json::to_string(&op).unwrap()));
            assert!(!has_secret(serde_json::to_string(&op.redacted()).unwrap()), "{op:?}");
            assert!(!has_secret(format!("{op:?} {cluster:?} {context:?}")), "{}", op.title());
        }
        assert_eq!(found, 5, "add, modify, reinstall, rebuild and OS modify have an example with a secret");
    }
}
