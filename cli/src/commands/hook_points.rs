//! Templates of `gnt-hooks init` for hook directories other than an operation's pre and post directories.

use muster_core::{
    hooks::HookPhase,
    ops::AFTER_VARIABLES,
    reference::{OperationHooks, PointKind, PointVariable, Presence, Reference, common_variables},
};

/// A disabled example: it does nothing.
const EXAMPLE_TEXT: &str = "\
#!/bin/sh
# An example; rename it to 10-example to enable it. Its output is stored with its result.
env | grep '^GANETI_' | sort
exit 0
";

/// The same for the placement scripts, whose standard output rules out nodes.
const PLACE_EXAMPLE_TEXT: &str = r#"#!/bin/sh
# An example; rename it to 10-example to enable it. Each output line "NODE REASON" rules that node out.
while read -r node; do
    case $node in
    spare*) echo "$node is kept for emergencies" ;;
    esac
done <"$GANETI_PLACE_CANDIDATES_PATH"
"#;

pub(super) fn example(directory: &str) -> &'static str {
    if directory == muster_core::hooks::PLACE_DIRECTORY { PLACE_EXAMPLE_TEXT } else { EXAMPLE_TEXT }
}

/// What a README says below the table of a global directory.
const OF_THE_OPERATION: &str = "
If the operation has hooks of its own, its variables are also set. They are not set after a job that was
refused, or that finished without starting.
";

/// Iterates over the operations, without those that share the directories of an earlier one.
pub(super) fn owners(reference: &Reference) -> impl Iterator<Item = &OperationHooks> {
    let mut seen = std::collections::BTreeSet::new();
    reference.operations.iter().filter(move |operation| seen.insert(operation.prefix))
}

/// Each directory with its README.
pub(super) fn directories(reference: &Reference) -> Vec<(String, String)> {
    let mut all = Vec::new();
    for operation in owners(reference) {
        let name = HookPhase::Failed.directory(operation.prefix);
        let when = format!(
            "Executables here run after {} ({}) was denied or failed, on {}. They do not affect its outcome.",
            operation.op_id, operation.commands, operation.pre_on
        );
        all.push((name.clone(), readme(&name, &when, &after(operation))));
    }
    for point in &reference.points {
        let when = format!("Executables here run {}.", point.when);
        let mut text = readme(&point.directory, &when, &point.variables);
        if matches!(point.kind, PointKind::Global | PointKind::Effect) {
            text += OF_THE_OPERATION;
        }
        all.push((point.directory.clone(), text));
    }
    all
}

/// Those of every operation, and those of its end.
fn after(operation: &OperationHooks) -> Vec<PointVariable> {
    let own = operation.own.iter().map(|variable| (variable.name, variable.presence, variable.meaning));
    let after = AFTER_VARIABLES.iter().map(|(name, meaning, _)| (*name, Presence::Always, *meaning));
    own.chain(after).chain(common_variables()).collect()
}

fn readme(name: &str, when: &str, variables: &[PointVariable]) -> String {
    let mut text = format!("# {name}\n\n{when}\n");
    text += "\nVariables, each with the prefix GANETI_:\n\n| variable | set | meaning |\n|---|---|---|\n";
    for (variable, presence, meaning) in variables {
        text += &format!("| {variable} | {} | {meaning} |\n", presence.words(variable));
    }
    text
}
