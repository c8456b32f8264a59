//! Generates `docs/reference/parameters.md` from the parameter tables.

use muster_core::{
    devices::{DISKS_MAX, DeviceSettings, DiskSettings, NICS_MAX, NicSettings},
    params::{Applies, BeParams, DiskParams, HvParams, NicParams, ParamDef, Params, Support},
};

const HEAD: &str = "\
# Parameter reference

This page is generated from the parameter tables, and a test checks that it is current. Run that test with
`MUSTER_UPDATE_DOCS=1` to regenerate it.

## Syntax

A list of parameters has the form `key=value,key=value`. A key may appear once.

| item | meaning |
|---|---|
| `key=value` | sets the parameter; `\\,` is a comma within the value |
| `key=` | sets an empty value |
| `key`, `no_key` | sets it to true, or to false |
| `key=default`, `-key` | removes the value, so that the parameter is inherited again |

## Layers

Each layer stores only what was set in it, and takes precedence over the layers above it in this table.

| layer | parameters | set with |
|---|---|---|
| built-in | all in the tables below | |
| cluster | `-H`, `-B`, `-N`, `-D` | `gnt-cluster init`, `gnt-cluster modify` |
| OS, then its variant | `-H`, `-O` | `gnt-os modify` |
| instance | `-H`, `-B`, `-O`, `--disk`, `--net` | `gnt-instance add`, `gnt-instance modify` |
| network | those of a NIC in that network, instead of its own | `gnt-network connect` |
| one start | `-H`, `-B` | `gnt-instance start` |

The column \"applies\" says when a change reaches a running guest. Until then, `gnt-instance info` shows a change that waits
for the next start as pending. A NIC's own parameters, set with `--net`, are [hotplugged](../guests/devices.md#hotplug) instead.
A change of defaults is refused if an instance could no longer start with it.

A path must be below a directory that an admin has allowed with `gnt-cluster modify --allow-path DIRECTORY`.
OS parameters (`-O`) have no table: each OS definition lists its own.
";

/// Returns the text of the page.
pub fn parameter_reference() -> String {
    let disks = format!("An instance has at most {DISKS_MAX} disks.");
    let nics = format!("An instance has at most {NICS_MAX} NICs.");
    [
        HEAD.to_owned(),
        section::<HvParams>("Hypervisor parameters (`-H`)", ""),
        section::<BeParams>("Backend parameters (`-B`)", ""),
        section::<DiskParams>("Disks (`--disk`, `-D`)", &keys::<DiskSettings>(&disks)),
        section::<NicParams>("NICs (`--net`, `-N`)", &keys::<NicSettings>(&nics)),
    ]
    .concat()
}

fn table(head: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let line = |cells: Vec<String>| {
        let cells: Vec<String> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
        format!("| {} |\n", cells.join(" | "))
    };
    format!(
        "\n| {} |\n{}|\n{}",
        head.join(" | "),
        "|---".repeat(head.len()),
        rows.map(line).collect::<String>()
    )
}

fn code(text: &str) -> String {
    if text.is_empty() { "empty".to_owned() } else { format!("`{text}`") }
}

fn keys<S: DeviceSettings>(intro: &str) -> String {
    let rows = S::KEYS.iter().map(|(key, doc)| vec![code(key), (*doc).to_owned()]);
    let table = table(&["key", "description"], rows);
    format!(
        "\n{intro} These keys belong to one device, and have no cluster default:\n{table}\nThese are inherited:\n"
    )
}

fn handling(def: &ParamDef) -> String {
    let words = match def.support {
        Support::Honoured(Applies::AtStart) => "next start".to_owned(),
        Support::Honoured(Applies::Live) => "live if possible".to_owned(),
        Support::Honoured(Applies::AtMigration) => "next migration".to_owned(),
        Support::Honoured(Applies::Immediately) => "immediately".to_owned(),
        Support::Ignored => "stored without effect".to_owned(),
        Support::Fixed => format!("accepted only if {}", code(def.default)),
        Support::Refused => "refused".to_owned(),
    };
    if def.is_cluster_only { format!("{words}; cluster only") } else { words }
}

fn section<T: Params>(title: &str, intro: &str) -> String {
    // A backslash is literal only in a code span.
    let accepted = |def: &ParamDef| def.accepted().replace('\\', "\\\\");
    let row = |def: &ParamDef| {
        vec![code(def.name), accepted(def), code(def.default), handling(def), def.doc.to_owned()]
    };
    let honoured = table(&["name", "values", "default", "applies", "description"], T::TABLE.iter().map(row));
    let mut text = format!("\n## {title}\n{intro}{honoured}");
    let for_teams = Vec::from_iter(T::TABLE.iter().filter(|def| def.is_for_teams).map(|def| code(def.name)));
    text += &format!(
        "\nA [confined caller](../access/teams.md#confinement) may set only {}.\n",
        for_teams.join(", ")
    );
    for (alias, names) in T::ALIASES {
        text += &format!(
            "\n`{alias}` sets `{}`.\n",
            names.join(if names.len() > 2 { "`, `" } else { "` and `" })
        );
    }
    if !T::OTHERS.is_empty() {
        let rows = T::OTHERS.iter().map(|def| vec![code(def.name), handling(def), def.doc.to_owned()]);
        text += &format!("\n### Ganeti's other {} parameters\n", T::NAME);
        text += &table(&["name", "handling", "reason"], rows);
    }
    text
}
