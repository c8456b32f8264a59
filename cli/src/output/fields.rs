//! Field tables for listings, and the selection of fields by `-o`.

use std::{ops::Deref, rc::Rc, time::Duration};

use muster_client::{
    fields::{self as shared, Context, Kind},
    filter::{self, Filter},
    spreadsheet,
};
use muster_core::text::DRY_RUN_MARK;
use serde_json::Value as Json;

pub(crate) use super::value::Value;
use super::{filter::comparable, yaml::Yaml};
use crate::{
    args::{ListFlags, Units},
    exit::Failure,
};

/// An object with the cluster and the groups, which some of its fields read.
pub(crate) struct Row<T> {
    pub(crate) object: T,
    pub(crate) context: Rc<Context>,
}

impl<T> Deref for Row<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.object
    }
}

#[cfg(test)]
impl<T> From<T> for Row<T> {
    fn from(object: T) -> Self {
        Row { object, context: Rc::default() }
    }
}

/// The places in which a field appears unasked. `-o`, `-F` and `list-fields` know all fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rank {
    /// In `--json`, in `info`, and in the error for an unknown field.
    Main,
    /// Only in that error.
    Alias,
    /// Nowhere.
    Extra,
}

enum Source<T: 'static> {
    Own(fn(&T) -> Value),
    /// A field of the client library.
    Shared(&'static (dyn Fn(&T) -> Value + Sync)),
}

/// A field that `-o` can name.
pub(crate) struct Field<T: 'static> {
    /// The name for `-o` and in JSON.
    pub(crate) name: &'static str,
    pub(crate) title: &'static str,
    pub(super) kind: Kind,
    pub(super) description: &'static str,
    source: Source<T>,
    rank: Rank,
    /// Whether its value takes further requests to the master.
    needs_context: bool,
}

impl<T> Field<T> {
    /// Wraps a field of the client library, for a static table. Its reader is never freed.
    pub(crate) fn shared<O>(
        field: &'static shared::Field<O>,
        rank: Rank,
        read: fn(&shared::Field<O>, &T) -> Value,
    ) -> Self {
        Field {
            name: &field.name,
            title: &field.title,
            kind: field.kind,
            description: &field.description,
            source: Source::Shared(Box::leak(Box::new(move |row: &T| read(field, row)))),
            rank,
            needs_context: field.needs_context,
        }
    }

    /// Marks the field as holding names of instances or nodes, which a filter matches in any case.
    pub(crate) const fn host_names(self) -> Self {
        Field { kind: Kind::Host, ..self }
    }

    /// Describes the field for `list-fields`.
    pub(crate) const fn about(self, kind: Kind, description: &'static str) -> Self {
        Field { kind, description, ..self }
    }

    pub(crate) const fn needs_context(self) -> Self {
        Field { needs_context: true, ..self }
    }

    fn value(&self, row: &T) -> Value {
        match self.source {
            Source::Own(read) => read(row),
            Source::Shared(read) => read(row),
        }
    }
}

/// Converts seconds to the nearest number of milliseconds.
fn millis(seconds: &Json) -> Option<u64> {
    let duration = Duration::try_from_secs_f64(seconds.as_f64()? + 0.000_5).ok()?;
    u64::try_from(duration.as_millis()).ok()
}

/// Reads a field of the client library.
pub(super) fn shared_value<T>(field: &shared::Field<T>, row: &Row<T>) -> Value {
    if field.is_unknown(row) {
        return Value::Unknown;
    }
    let json = field.value(row, &row.context);
    match field.kind {
        Kind::Text | Kind::Host | Kind::Keyword => Value::optional(json.as_str(), Value::text),
        Kind::Bool => Value::optional(json.as_bool(), Value::Bool),
        Kind::Number => Value::optional(json.as_i64(), Value::Number),
        Kind::Size => Value::optional(json.as_u64(), Value::Size),
        Kind::Time => Value::optional(millis(&json), Value::Time),
        Kind::Duration => Value::optional(millis(&json), Value::Span),
        Kind::Hosts | Kind::Other if json.is_null() => Value::Absent,
        Kind::Hosts | Kind::Other => Value::Structured(json),
    }
}

/// A field in a table of fields.
pub(crate) const fn field<T>(name: &'static str, title: &'static str, value: fn(&T) -> Value) -> Field<T> {
    let source = Source::Own(value);
    Field { name, title, kind: Kind::Other, description: "", source, rank: Rank::Main, needs_context: false }
}

/// A second name for a field.
pub(crate) const fn alias<T>(name: &'static str, title: &'static str, value: fn(&T) -> Value) -> Field<T> {
    Field { rank: Rank::Alias, ..field(name, title, value) }
}

/// A field that appears only when it is asked for.
pub(crate) const fn extra<T>(name: &'static str, title: &'static str, value: fn(&T) -> Value) -> Field<T> {
    Field { rank: Rank::Extra, ..field(name, title, value) }
}

/// A field of Ganeti for which Muster has no data.
pub(crate) const fn missing<T>(
    name: &'static str,
    title: &'static str,
    kind: Kind,
    why: &'static str,
) -> Field<T> {
    extra(name, title, |_| Value::Absent).about(kind, why)
}

/// Reasons for [`missing`] fields.
pub(crate) const NOT_RECORDED: &str = "Not available: it is not recorded";
pub(crate) const NO_NODE_PARAMETERS: &str = "Not available: there are no node parameters";

/// A listing's selected fields, filter and output format.
pub(crate) struct Selection<T: 'static> {
    fields: Vec<&'static Field<T>>,
    form: Form,
    units: Option<Units>,
    /// A row must pass all of them.
    filters: Vec<Filter>,
    /// The fields that the filters may read.
    all: &'static [Field<T>],
    /// The field `dry_run` of a default listing that has one. Its rows end with a mark.
    dry_run: Option<&'static Field<T>>,
}

enum Form {
    Json,
    Csv { headers: bool },
    Columns { headers: bool },
    Separated { separator: String, headers: bool },
}

/// Chooses the fields of a listing and the rows; an unknown field is refused with the nearest known one.
///
/// Without `-o`, JSON has all fields and text has the default ones.
pub(crate) fn select<T>(
    all: &'static [Field<T>],
    default: &[&str],
    flags: &ListFlags,
) -> Result<Selection<T>, Failure> {
    let headers = !flags.no_headers;
    let form = match (&flags.separator, flags.json) {
        (_, true) => Form::Json,
        (_, false) if flags.csv => Form::Csv { headers },
        (Some(separator), false) => Form::Separated { separator: separator.clone(), headers },
        (None, false) => Form::Columns { headers },
    };
    let standard: Vec<&'static Field<T>> = if flags.json {
        all.iter().filter(|field| field.rank == Rank::Main).collect()
    } else {
        default.iter().filter_map(|name| all.iter().find(|field| field.name == *name)).collect()
    };
    let (mut fields, wanted) = match flags.output.as_deref() {
        None => (standard, None),
        Some(output) => match output.strip_prefix('+') {
            Some(more) => (standard, Some(more)),
            None => (Vec::new(), Some(output)),
        },
    };
    for name in wanted.into_iter().flat_map(|wanted| wanted.split(',')).map(str::trim) {
        let known = find(all, name)?;
        if !(matches!(form, Form::Json) && fields.iter().any(|field| field.name == name)) {
            fields.push(known);
        }
    }
    let has_defaults = flags.output.as_ref().is_none_or(|output| output.starts_with('+'));
    let dry_run = all.iter().find(|field| has_defaults && field.name == "dry_run");
    Selection { fields, form, units: flags.units, filters: Vec::new(), all, dry_run }
        .narrowed(flags.filter.as_slice())
}

/// Finds a field by its name.
pub(super) fn find<'a, T>(all: &'a [Field<T>], name: &str) -> Result<&'a Field<T>, Failure> {
    all.iter().find(|field| field.name == name).ok_or_else(|| unknown_field(all, name))
}

fn unknown_field<T>(all: &[Field<T>], name: &str) -> Failure {
    let names =
        |rank| all.iter().filter(|field| field.rank <= rank).map(|field| field.name).collect::<Vec<_>>();
    let near = match nearest(name, &names(Rank::Extra)) {
        Some(near) => format!("; did you mean {near:?}?"),
        None => ".".to_owned(),
    };
    let common = names(Rank::Alias);
    let more = if common.len() < all.len() { "; list-fields shows more" } else { "" };
    Failure::UnknownField(format!("unknown field {name:?}{near} Known fields: {}{more}", common.join(", ")))
}

/// The known name that was meant; letters that changed places count as one mistake.
fn nearest<'a>(unknown: &str, known: &[&'a str]) -> Option<&'a str> {
    let length = unknown.chars().count();
    let limit = (length / 3).max(1);
    // The distance is at least the difference in length, and takes long to compute for a huge name.
    let candidates = known.iter().filter(|name| name.len().abs_diff(length) <= limit);
    let distances = candidates.map(|name| (strsim::damerau_levenshtein(unknown, name), *name));
    distances.filter(|(distance, _)| *distance <= limit).min().map(|(_, name)| name)
}

impl<T> Selection<T> {
    /// Adds filters, and refuses one that reads an unknown field.
    pub(crate) fn narrowed(mut self, filters: &[String]) -> Result<Self, Failure> {
        for text in filters {
            let filter = Filter::parse(text).map_err(|error| Failure::Usage(error.to_string()))?;
            filter.fields().into_iter().try_for_each(|name| find(self.all, name).map(|_| ()))?;
            self.filters.push(filter);
        }
        Ok(self)
    }

    /// Returns the fields that the filters read.
    fn filtered(&self) -> Vec<&'static Field<T>> {
        self.filters.iter().flat_map(Filter::fields).filter_map(|name| find(self.all, name).ok()).collect()
    }

    /// Whether a column or a filter needs further requests to the master.
    pub(crate) fn needs_context(&self) -> bool {
        self.fields.iter().chain(&self.filtered()).any(|field| field.needs_context)
    }

    /// Whether a column or a filter reads a field.
    pub(crate) fn reads(&self, name: &str) -> bool {
        self.fields.iter().chain(&self.filtered()).any(|field| field.name == name)
    }

    /// The whole listing.
    ///
    /// Refused where a value of a filter cannot be compared with the field that it names.
    pub(crate) fn render(&self, rows: &[T]) -> Result<String, Failure> {
        let (filtered, mut passing) = (self.filtered(), Vec::new());
        for row in rows {
            let value = |name: &str| match filtered.iter().find(|field| field.name == name) {
                Some(field) => field.kind.for_filters(comparable(&field.value(row))),
                None => filter::Value::Unknown,
            };
            let passes = self
                .filters
                .iter()
                .try_fold(true, |all, filter| filter.matches(&value).map(|one| all && one));
            if passes.map_err(|error| Failure::Usage(error.to_string()))? {
                passing.push(row);
            }
        }
        let rows = passing;
        Ok(match &self.form {
            Form::Json => {
                format!("{:#}", Json::Array(rows.iter().map(|row| object(&self.fields, row)).collect()))
            }
            Form::Csv { headers } => {
                let text =
                    |value: &Value| if *value == Value::Absent { String::new() } else { value.for_scripts() };
                spreadsheet::csv(self.cells(&rows, *headers, text))
            }
            Form::Separated { separator, headers } => {
                let lines = self.cells(&rows, *headers, Value::for_scripts).into_iter();
                lines.map(|cells| cells.join(separator) + "\n").collect()
            }
            Form::Columns { headers } => self.columns(&rows, *headers),
        })
    }

    /// Formats a value: a size as `--units` asks, and anything else with `plain`.
    fn cell(&self, value: &Value, plain: fn(&Value) -> String) -> String {
        self.units.and_then(|units| value.size_in(units)).unwrap_or_else(|| plain(value))
    }

    fn cells(&self, rows: &[&T], headers: bool, plain: fn(&Value) -> String) -> Vec<Vec<String>> {
        let titles =
            headers.then(|| self.fields.iter().map(|field| field.title.to_owned()).collect::<Vec<_>>());
        let lines = rows
            .iter()
            .map(|row| self.fields.iter().map(|field| self.cell(&field.value(row), plain)).collect());
        titles.into_iter().chain(lines).collect()
    }

    fn columns(&self, rows: &[&T], headers: bool) -> String {
        let mut table = super::list::Columns::new(1);
        if headers {
            table.titles(self.fields.iter().map(|field| field.title));
        }
        let mut right = vec![false; self.fields.len() + 1];
        for row in rows {
            let values: Vec<Value> = self.fields.iter().map(|field| field.value(row)).collect();
            for (right, value) in right.iter_mut().zip(&values) {
                *right |= value.on_the_right();
            }
            let is_dry_run = self.dry_run.is_some_and(|field| field.value(row) == Value::Bool(true));
            let mark = is_dry_run.then(|| DRY_RUN_MARK.to_owned());
            table.row(values.iter().map(|value| self.cell(value, Value::for_people)).chain(mark));
        }
        table.render(&right)
    }
}

/// An object with these fields.
fn object<T>(fields: &[&'static Field<T>], row: &T) -> Json {
    Json::Object(fields.iter().map(|field| (field.name.to_owned(), field.value(row).json())).collect())
}

/// An object with all fields of a kind, second names left out.
pub(crate) fn whole_object<T>(all: &'static [Field<T>], row: &T) -> serde_json::Map<String, Json> {
    all.iter()
        .filter(|field| field.rank == Rank::Main)
        .map(|field| (field.name.to_owned(), field.value(row).json()))
        .collect()
}

/// All fields of a kind as lines of text, for `info`; those that say nothing are left to JSON.
pub(crate) fn whole_text<T>(all: &'static [Field<T>], row: &T) -> String {
    some_text(all, row, |_| true)
}

/// The same of some of the fields.
pub(crate) fn some_text<T>(all: &'static [Field<T>], row: &T, is_shown: impl Fn(&str) -> bool) -> String {
    let fields: Vec<_> =
        all.iter().filter(|field| field.rank == Rank::Main && is_shown(field.name)).collect();
    let width = fields.iter().map(|field| field.name.len()).max().unwrap_or(0) + 1;
    let lines = fields.iter().map(|field| (field.name, field.value(row)));
    let telling = lines.filter(|(_, value)| !value.says_nothing());
    telling
        .map(|(name, value)| format!("  {:<width$} {}\n", format!("{name}:"), value.for_people()))
        .collect()
}

/// Returns the main fields that have a value as YAML entries, except for those named in `skipped`.
pub(crate) fn yaml_entries<T>(
    all: &'static [Field<T>],
    row: &T,
    skipped: &[&str],
) -> Vec<(&'static str, Yaml)> {
    let fields = all.iter().filter(|field| field.rank == Rank::Main && !skipped.contains(&field.name));
    let values =
        fields.map(|field| (field.name, field.value(row))).filter(|(_, value)| !value.says_nothing());
    values.map(|(name, value)| (name, value.yaml())).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    struct Pet {
        name: &'static str,
        mib: u64,
        age_ms: Option<u64>,
    }

    const FIELDS: &[Field<Pet>] = &[
        field("name", "Name", |pet: &Pet| Value::text(pet.name)),
        field("size", "Size", |pet: &Pet| Value::Size(pet.mib)),
        field("age", "Age", |pet: &Pet| pet.age_ms.map_or(Value::Unknown, Value::Span)),
        alias("mib", "MiB", |pet: &Pet| Value::number(pet.mib)),
    ];
    const DEFAULT: &[&str] = &["name", "size"];

    fn render(flags: &ListFlags) -> Result<String, String> {
        let rows =
            [Pet { name: "a\nb", mib: 2048, age_ms: Some(1_500) }, Pet { name: "cat", mib: 5, age_ms: None }];
        let selection = select(FIELDS, DEFAULT, flags).map_err(|failure| {
            assert_eq!(failure.code(), 2);
            failure.to_string()
        })?;
        selection.render(&rows).map_err(|failure| {
            assert_eq!(failure.code(), 2);
            failure.to_string()
        })
    }

    fn output(output: &str) -> ListFlags {
        ListFlags { output: Some(output.to_owned()), ..ListFlags::default() }
    }

    #[test]
    fn default_fields_in_columns() {
        assert_eq!(render(&ListFlags::default()).unwrap(), "Name Size\na\\nb 2.0G\ncat    5M\n");
        let flags = ListFlags { no_headers: true, ..ListFlags::default() };
        assert_eq!(render(&flags).unwrap(), "a\\nb 2.0G\ncat    5M\n");
    }

    #[test]
    fn chosen_and_added_fields() {
        assert_eq!(render(&output("age,name")).unwrap(), "  Age Name\n1.5 s a\\nb\n    ? cat\n");
        assert_eq!(render(&output("+mib")).unwrap(), "Name Size  MiB\na\\nb 2.0G 2048\ncat    5M    5\n");
    }

    #[test]
    fn a_filter_chooses_rows_by_any_field() {
        let filtered = |filter: &str| {
            render(&ListFlags { filter: Some(filter.to_owned()), no_headers: true, ..ListFlags::default() })
        };
        assert_eq!(filtered("name == cat").unwrap(), "cat 5M\n");
        assert_eq!(filtered("size > 1G and age < 2s").unwrap(), "a\\nb 2.0G\n");
        assert_eq!(filtered("age > 0").unwrap().lines().count(), 1, "what nobody knows passes nothing");
        assert!(filtered("szie > 5").unwrap_err().contains("did you mean \"size\"?"));
        assert!(filtered("size >").unwrap_err().contains("expected a value"));
        for (filter, said) in [
            ("name == x and size > big", "\"big\" cannot be compared with the field size: it is a size"),
            ("age > 5parsecs", "field age: it is a duration"),
            ("mib == nan", "field mib: it is a number"),
        ] {
            let why = filtered(filter).unwrap_err();
            assert!(why.contains(said), "{filter}: {why}");
        }
    }

    #[test]
    fn separated_fields_are_for_scripts() {
        let flags = ListFlags { separator: Some("|".to_owned()), ..output("name,size,age") };
        assert_eq!(render(&flags).unwrap(), "Name|Size|Age\na\\nb|2048|1.500\ncat|5|?\n");
    }

    #[test]
    fn units_apply_to_sizes_in_both_forms() {
        let sizes = |units, separator: Option<&str>| {
            let separator = separator.map(str::to_owned);
            render(&ListFlags { units: Some(units), separator, no_headers: true, ..output("size") }).unwrap()
        };
        assert_eq!(sizes(Units::Mib, None), "2048\n   5\n");
        assert_eq!(sizes(Units::Gib, None), "2.0\n0.0\n");
        assert_eq!(sizes(Units::Human, Some("|")), "2.0G\n5M\n");
    }

    #[test]
    fn json_has_all_fields_by_default_and_typed_values() {
        let flags = ListFlags { json: true, ..ListFlags::default() };
        let value: Json = serde_json::from_str(&render(&flags).unwrap()).unwrap();
        let expected =
            json!([{"name": "a\nb", "size": 2048, "age": 1.5}, {"name": "cat", "size": 5, "age": null}]);
        assert_eq!(value, expected);
        let flags = ListFlags { json: true, ..output("mib,mib") };
        let value: Json = serde_json::from_str(&render(&flags).unwrap()).unwrap();
        assert_eq!(value, json!([{"mib": 2048}, {"mib": 5}]));
    }

    #[test]
    fn unknown_fields_are_refused_with_the_nearest_known_one() {
        let why = render(&output("name,szie")).unwrap_err();
        assert_eq!(why, "unknown field \"szie\"; did you mean \"size\"? Known fields: name, size, age, mib");
        let why = render(&output("")).unwrap_err();
        assert_eq!(why, "unknown field \"\". Known fields: name, size, age, mib");
    }
}
