//! Requests that change something. Each is parsed into a [`Change`] and [`JobOptions`] before any job is submitted.

mod defaults;
mod disks;
mod groups;
mod instances;
mod modify_instance;
mod networks;
mod new_instance;
mod nodes;
mod placement;
mod submit;

use muster_client::request::settings;

use self::submit::{Change, JobOptions};
use super::{ApiRequest, params::Params, tags};
use crate::answer::{Answer, Refusal};

pub(super) async fn answer(ask: &ApiRequest, path: &[&str], mut params: Params) -> Answer {
    let options = JobOptions::parse(&mut params)?;
    let change = parse(ask, path, &mut params, &options).await?;
    params.finish()?;
    options.submit(ask, change).await
}

async fn parse(
    ask: &ApiRequest,
    path: &[&str],
    params: &mut Params,
    options: &JobOptions,
) -> Result<Change, Refusal> {
    let ["2", resource @ ..] = path else { return Err(ask.not_implemented()) };
    let operation = match (ask.method.as_str(), resource) {
        ("PUT", ["modify"]) => return defaults::modify(ask, params).await,
        ("PUT", ["tags"] | [_, _, "tags"]) => tags::add(path, params),
        ("DELETE", ["tags"] | [_, _, "tags"]) => tags::remove(path, params),
        ("POST", ["instances"]) => new_instance::add(ask, params).await,
        ("POST", ["instances-multi-alloc"]) => new_instance::add_batch(ask, params).await,
        ("DELETE", ["instances", name]) => instances::remove(name, params),
        ("PUT", ["instances", name, "startup"]) => instances::start(name, params),
        ("PUT", ["instances", name, "shutdown"]) => instances::shutdown(name, params),
        ("POST", ["instances", name, "reboot"]) => instances::reboot(name, params),
        ("PUT", ["instances", name, "rename"]) => instances::rename(name, params),
        ("PUT", ["instances", name, "modify"]) => modify_instance::modify(ask, name, params).await,
        ("PUT", ["instances", name, "migrate"]) => instances::migrate(ask, name, params).await,
        ("PUT", ["instances", name, "failover"]) => instances::failover(name, params),
        ("POST", ["instances", name, "reinstall"]) => {
            return instances::reinstall(ask, name, params, options).await;
        }
        ("PUT", ["instances", name, "export"]) => disks::export(name, params),
        ("POST", ["instances", name, "disk", index, "grow"]) => disks::grow(name, index, params),
        ("POST", ["instances", name, "recreate-disks"]) => disks::recreate(name, params),
        ("PUT", ["instances", name, "activate-disks"]) => disks::activate(name, params),
        ("PUT", ["instances", name, "deactivate-disks"]) => disks::deactivate(name, params),
        ("POST", ["instances", name, "replace-disks"]) => disks::replace(ask, name, params).await,
        ("POST", ["nodes", name, "migrate"]) => nodes::migrate(name, params),
        ("POST", ["nodes", name, "evacuate"]) => nodes::evacuate(name, params),
        ("PUT", ["nodes", name, "role"]) => nodes::set_role(ask, name, params).await,
        ("POST", ["nodes", name, "modify"]) => return nodes::modify(ask, name, params).await,
        ("POST", ["groups"]) => groups::add(ask, params).await,
        ("DELETE", ["groups", name]) => Ok(groups::remove(name)),
        ("PUT", ["groups", name, "rename"]) => groups::rename(name, params),
        ("PUT", ["groups", name, "assign-nodes"]) => groups::assign_nodes(name, params),
        ("PUT", ["groups", name, "modify"]) => return groups::modify(ask, name, params).await,
        ("POST", ["networks"]) => networks::add(params),
        ("DELETE", ["networks", name]) => networks::remove(name, params),
        ("PUT", ["networks", name, "rename"]) => networks::rename(name, params),
        ("PUT", ["networks", name, "connect"]) => networks::connect(name, params),
        ("PUT", ["networks", name, "disconnect"]) => networks::disconnect(name, params),
        ("PUT", ["networks", name, "modify"]) => networks::modify(name, params),
        _ => Err(ask.not_implemented()),
    };
    operation.map(Change::Job)
}
