//! Output of `list-fields`.

use muster_client::{fields::Kind, filter::natural_order};

use super::fields::{Field, Value, field, find, select};
use crate::{
    args::{FieldsFlags, ListFlags},
    exit::Failure,
};

/// The description of one field.
struct Described {
    name: &'static str,
    kind: Kind,
    title: &'static str,
    description: &'static str,
}

const COLUMNS: &[Field<Described>] = &[
    field("name", "Name", |field: &Described| Value::text(field.name)),
    field("type", "Type", |field: &Described| Value::text(type_name(field.kind))),
    field("title", "Title", |field: &Described| Value::text(field.title)),
    field("description", "Description", |field: &Described| Value::text(field.description)),
];

/// Returns the word that Ganeti's `list-fields` has for a kind.
fn type_name(kind: Kind) -> &'static str {
    match kind {
        Kind::Text | Kind::Host | Kind::Keyword => "Text",
        Kind::Bool => "Boolean",
        Kind::Number => "Number",
        Kind::Size => "Storage size",
        Kind::Time => "Timestamp",
        Kind::Duration => "Floating-point number",
        Kind::Hosts | Kind::Other => "Custom",
    }
}

/// Describes the named fields in the order given, or else all by name except those in `hidden`.
pub(crate) fn render<T>(
    all: &'static [Field<T>],
    flags: &FieldsFlags,
    hidden: &[&str],
) -> Result<String, Failure> {
    let mut fields = flags.names.iter().map(|name| find(all, name)).collect::<Result<Vec<_>, _>>()?;
    if fields.is_empty() {
        fields.extend(all.iter().filter(|field| !hidden.contains(&field.name)));
        fields.sort_by(|left, right| natural_order(left.name, right.name));
    }
    let describe = |field: &Field<T>| Described {
        name: field.name,
        kind: field.kind,
        title: field.title,
        description: field.description,
    };
    let form = ListFlags {
        no_headers: flags.no_headers,
        separator: flags.separator.clone(),
        json: flags.json,
        ..ListFlags::default()
    };
    let columns: Vec<&str> = COLUMNS.iter().map(|column| column.name).collect();
    select(COLUMNS, &columns, &form)?.render(&fields.into_iter().map(describe).collect::<Vec<_>>())
}
