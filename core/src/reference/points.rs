//! Reference data on hook directories that belong to no single operation: the global ones, those of events, and the one
//! that may reject a hook set. Their common variables are taken from the environments that are really built for them.

use super::{COMMON, Presence, Reference};
use crate::{
    access::Caller,
    hooks::{DRILL_DIRECTORY, Env, HookPhase, HooksVersion, PLACE_DIRECTORY, ROLL_DIRECTORY},
    ops::{
        ADDRESS_VARIABLES, AFTER_VARIABLES, CONSOLE_PREFIX, CONSOLE_VARIABLES, EVENT_POINTS, EffectKind,
        GLOBAL_PREFIX, PLACE_VARIABLES, SYNC_PREFIX, SYNC_VARIABLES, address_env, address_points,
        console_env, event_env, examples, sync_env,
    },
};

/// The common variables that scripts which run as a step of a job never have.
const NOT_IN_STEPS: [&str; 3] = [crate::hooks::DELAY_VARIABLE, "DRY_RUN", "PRESENT_STATE"];

/// The kind of a hook point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PointKind {
    Global,
    /// Every job with one kind of effect.
    Effect,
    /// Something that is no operation.
    Event,
    /// Another set of the cluster's own hooks.
    Sync,
    /// The choice of an instance's nodes.
    Place,
    /// A step of `gnt-cluster roll`.
    Roll,
    /// A step of a restore drill.
    Drill,
    /// Access to a console, screen or log.
    Console,
}

/// A variable of a hook point: name without prefix, presence, meaning.
pub type PointVariable = (&'static str, Presence, &'static str);

/// A hook directory that belongs to no single operation; the same in all interface versions that have it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PointHooks {
    /// For example `global-pre.d`.
    pub directory: String,
    pub phase: HookPhase,
    pub kind: PointKind,
    /// When it is run and where, in words.
    pub when: String,
    /// All variables, but for those that an operation has of its own.
    pub variables: Vec<PointVariable>,
}

/// When a variable of [`AFTER_VARIABLES`] is there in `global-post.d`, and in words where that is not always.
pub fn after_in_global(name: &str) -> (Presence, &'static str) {
    match name {
        "JOB_STARTED" => (Presence::Sometimes, "unless the job never started"),
        "ERROR_MESSAGE_PATH" => (Presence::Sometimes, "after an error"),
        _ => (Presence::Always, "always"),
    }
}

fn common_of(env: Env) -> Vec<PointVariable> {
    let env = env.on_node("node1", Some("/")).for_script(1);
    COMMON.into_iter().filter(|(name, ..)| env.get(name).is_some()).collect()
}

fn always((name, meaning): &(&'static str, &'static str)) -> PointVariable {
    (name, Presence::Always, meaning)
}

fn global(phase: HookPhase) -> PointHooks {
    let after = AFTER_VARIABLES.iter().filter(|_| phase == HookPhase::Post);
    let after = after.map(|(name, meaning, _)| (*name, after_in_global(name).0, *meaning));
    let when = match phase {
        HookPhase::Pre => {
            "before every operation, on the master, before the operation's own hooks; an error denies the operation"
        }
        HookPhase::Post | HookPhase::Failed => {
            "once at the end of every job, whatever its result, on the master; no locks are held meanwhile"
        }
    };
    PointHooks {
        directory: phase.directory(GLOBAL_PREFIX),
        phase,
        kind: PointKind::Global,
        when: when.to_owned(),
        variables: after.chain(COMMON).filter(|(name, ..)| *name != crate::hooks::DELAY_VARIABLE).collect(),
    }
}

fn effect(kind: EffectKind, phase: HookPhase) -> PointHooks {
    let when = match phase {
        HookPhase::Pre => {
            format!("before a job that {}, on the master; an error denies the operation", kind.meaning())
        }
        HookPhase::Post | HookPhase::Failed => {
            format!("after a job that {}, on the master; only if the job has committed", kind.meaning())
        }
    };
    PointHooks { directory: phase.directory(kind.prefix()), kind: PointKind::Effect, when, ..global(phase) }
}

fn place() -> PointHooks {
    let common = COMMON.into_iter().filter(|(name, ..)| *name != crate::hooks::DELAY_VARIABLE);
    PointHooks {
        directory: PLACE_DIRECTORY.to_owned(),
        phase: HookPhase::Pre,
        kind: PointKind::Place,
        when: "on the master, before an instance gets a new primary or secondary node; each output line `NODE REASON` \
               rules that candidate out, and an error denies the operation"
            .to_owned(),
        variables: PLACE_VARIABLES.iter().map(always).chain(common).collect(),
    }
}

fn roll() -> PointHooks {
    let common = COMMON.into_iter().filter(|(name, ..)| !NOT_IN_STEPS.contains(name));
    let when = "once on each node that gnt-cluster roll has emptied; the last script may reboot the host, and the first \
                error stops the roll";
    PointHooks {
        directory: ROLL_DIRECTORY.to_owned(),
        phase: HookPhase::Pre,
        kind: PointKind::Roll,
        when: when.to_owned(),
        variables: [("NODE_NAME", "the node")].iter().map(always).chain(common).collect(),
    }
}

fn drill() -> PointHooks {
    let common = COMMON.into_iter().filter(|(name, ..)| !NOT_IN_STEPS.contains(name));
    let when =
        "on the node of a restore drill, once the guest agent has answered; the first error fails the drill";
    let own = &[
        ("INSTANCE_NAME", "the instance whose backup is tested"),
        ("INSTANCE_TAGS", "its tags, separated by spaces"),
        ("DRILL_GENERATION", "the number of the restored generation"),
        ("DRILL_REMOTE", "the remote from which it was read; empty for a node"),
        ("DRILL_AGENT_SOCKET", "the Unix socket of the temporary guest's agent"),
    ];
    PointHooks {
        directory: DRILL_DIRECTORY.to_owned(),
        phase: HookPhase::Pre,
        kind: PointKind::Drill,
        when: when.to_owned(),
        variables: own.iter().map(always).chain(common).collect(),
    }
}

fn console() -> PointHooks {
    let cluster = examples::cluster();
    let instance = cluster.instances.values().next().expect("the example has instances");
    let common = common_of(console_env(&cluster, instance, &Caller::example(), "console", ""));
    let when = "before an instance's console, screen or log is opened, on the master and the primary node; an error denies \
                access; there is no job: JOB_ID is 0 and OP_ID is OP_INSTANCE_CONSOLE";
    PointHooks {
        directory: HookPhase::Pre.directory(CONSOLE_PREFIX),
        phase: HookPhase::Pre,
        kind: PointKind::Console,
        when: when.to_owned(),
        variables: CONSOLE_VARIABLES.iter().map(always).chain(common).collect(),
    }
}

pub fn points(version: HooksVersion) -> Vec<PointHooks> {
    let cluster = examples::cluster();
    let events = EVENT_POINTS.iter().map(|point| PointHooks {
        directory: HookPhase::Post.directory(point.prefix),
        phase: HookPhase::Post,
        kind: PointKind::Event,
        when: format!("on the master, {}; the result has no effect", point.when),
        variables: point
            .own
            .iter()
            .map(always)
            .chain(common_of(event_env(point.prefix, &cluster, Env::new())))
            .collect(),
    });
    let address = address_points(version).map(|(point, phase)| {
        let env = address_env(point, phase, &cluster, &examples::master_address());
        let (order, limit) = match phase {
            HookPhase::Pre => ("before", "; the host waits at most 1 s for the scripts"),
            HookPhase::Post | HookPhase::Failed => ("after", ""),
        };
        PointHooks {
            directory: phase.directory(point.prefix),
            phase,
            kind: PointKind::Event,
            when: format!(
                "on the host that {} the master address, {order} it does so, only in version 2; the result \
                 has no effect{limit}",
                point.does
            ),
            variables: ADDRESS_VARIABLES.iter().map(always).chain(common_of(env)).collect(),
        }
    });
    let sync = PointHooks {
        directory: HookPhase::Pre.directory(SYNC_PREFIX),
        phase: HookPhase::Pre,
        kind: PointKind::Sync,
        when: "on each node before it activates a new hook set (gnt-hooks sync); after an error the node keeps its \
         current set, and after an error on the master's node all nodes keep theirs; there is no job: JOB_ID \
         is 0 and OP_ID is OP_HOOKS_SYNC"
            .to_owned(),
        variables: SYNC_VARIABLES.iter().map(always).chain(common_of(sync_env(&cluster, "root", &Caller::example(), ""))).collect(),
    };
    [global(HookPhase::Pre), global(HookPhase::Post)]
        .into_iter()
        .chain(events)
        .chain(address)
        .chain([sync, place(), roll(), drill(), console()])
        .chain(
            EffectKind::ALL
                .into_iter()
                .flat_map(|kind| [HookPhase::Pre, HookPhase::Post].map(|phase| effect(kind, phase))),
        )
        .collect()
}

impl PointHooks {
    /// Whether its scripts have a variable, the name without prefix.
    pub fn presence(&self, reference: &Reference, name: &str) -> Option<Presence> {
        let own = self.variables.iter().find(|(own, ..)| *own == name).map(|(_, presence, _)| *presence);
        own.or_else(|| self.is_of_an_operation(reference, name).then_some(Presence::Sometimes))
    }

    /// Whether it is there for some operations only.
    pub fn is_of_an_operation(&self, reference: &Reference, name: &str) -> bool {
        let restated = name.strip_prefix("POST_").filter(|_| self.phase == HookPhase::Post);
        let restates = |name| reference.version == HooksVersion::V2 && !reference.setters(name).is_empty();
        let is_listed = self.variables.iter().any(|(own, ..)| *own == name);
        matches!(self.kind, PointKind::Global | PointKind::Effect)
            && !is_listed
            && (!reference.setters(name).is_empty() || restated.is_some_and(restates))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::point_directories;

    #[test]
    fn every_point_is_described_with_what_its_environment_has() {
        let points = points(HooksVersion::V2);
        let names: Vec<&str> = points.iter().map(|point| point.directory.as_str()).collect();
        assert_eq!(names, point_directories(HooksVersion::V2).collect::<Vec<_>>());
        let reference = Reference::new(HooksVersion::V2);
        let of = |directory: &str, name: &str| {
            points.iter().find(|point| point.directory == directory).unwrap().presence(&reference, name)
        };
        for (directory, name, right) in [
            ("global-pre.d", "OP_ID", Some(Presence::Always)),
            ("global-pre.d", "DRY_RUN", Some(Presence::Sometimes)),
            ("global-pre.d", "INSTANCE_NIC0_IP", Some(Presence::Sometimes)),
            ("global-pre.d", "POST_INSTANCE_NAME", None),
            ("global-pre.d", "JOB_ENDED", None),
            ("global-post.d", "POST_INSTANCE_NAME", Some(Presence::Sometimes)),
            ("global-post.d", "POST_STATUS", Some(Presence::Always)),
            ("global-post.d", "ERROR_MESSAGE_PATH", Some(Presence::Sometimes)),
            ("config-update-post.d", "CONFIG_SERIAL", Some(Presence::Always)),
            ("config-update-post.d", "JOB_ID", None),
            ("master-ip-turnup-pre.d", "MASTER_IP", Some(Presence::Always)),
            ("config-update-post.d", "HOST_NAME", Some(Presence::Always)),
            ("node-pending-post.d", "NODE_IPS", Some(Presence::Always)),
            ("hooks-sync-pre.d", "HOOK_SET_OLD", Some(Presence::Always)),
            ("hooks-sync-pre.d", "JOB_USER", Some(Presence::Always)),
            ("hooks-sync-pre.d", "INSTANCE_NAME", None),
            ("hooks-sync-pre.d", "CALLER_KIND", Some(Presence::Always)),
            ("instance-console-pre.d", "CONSOLE_KIND", Some(Presence::Always)),
            ("instance-console-pre.d", "PROJECT", Some(Presence::Always)),
            ("instance-console-pre.d", "OPERATION_PATH", None),
        ] {
            assert_eq!(of(directory, name), right, "{name} in {directory}");
        }
    }
}
