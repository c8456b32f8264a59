//! Converts the cluster's own fields.

use serde_json::Value;

use super::{
    super::json::{add, each_value, take},
    call, model,
};

/// Converts the cluster-wide record, or a whole cluster within a job.
pub(super) fn convert(cluster: &mut Value) {
    if let Some(hypervisor) = take(cluster, "hypervisor") {
        add(cluster, "hypervisor", hypervisor["kind"].clone());
        add(cluster, "defaults", model::defaults(&hypervisor));
    }
    add(cluster, "ganeti_compat", false);
    each_value(cluster, "/instances", model::instance);
    each_value(cluster, "/exports", model::export);
    each_value(cluster, "/cleanups", call::cleanup);
}
