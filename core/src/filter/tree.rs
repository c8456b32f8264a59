//! A parsed filter, and the evaluation of its logical operators.

use serde_json::Value as Json;

use super::{Value, compare, list_form, pattern::Pattern, text_form};

/// Deepest nesting. It bounds the recursion of the parsers and of the evaluation.
pub(super) const DEPTH_MAX: usize = 16;

/// An error in parsing a filter or applying it to a field.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FilterError(pub(super) String);

impl FilterError {
    pub(super) fn too_deep() -> Self {
        Self(format!("the filter is nested too deeply: the limit is {DEPTH_MAX} levels"))
    }
}

/// Returns the beginning of a text, to quote in an error.
pub(super) fn excerpt(text: &str) -> String {
    const CHARS_MAX: usize = 60;
    match text.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

/// A condition on the fields of a row.
#[derive(Debug, Clone)]
pub struct Filter(Node);

#[derive(Debug, Clone)]
pub(super) enum Node {
    And(Vec<Node>),
    Or(Vec<Node>),
    Not(Box<Node>),
    Field(String, Test),
}

/// A condition on one field.
#[derive(Debug, Clone)]
pub(super) enum Test {
    /// The field is true, not zero, or not empty.
    IsSet,
    Compare(Operator, Literal),
    /// The field is a list with this item, or a text with this part.
    Has(Literal),
    Substring(String),
    Matches(Pattern),
    /// `=~ /word/`, which is both a path and a regular expression: a substring of values that contain a slash.
    SubstringOrMatches(String, Pattern),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Operator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Operator {
    /// The signs of both forms. A sign comes before those that are a prefix of it.
    pub(super) const SIGNS: [(&str, Operator); 7] = [
        ("==", Operator::Equal),
        ("!=", Operator::NotEqual),
        ("<=", Operator::LessOrEqual),
        (">=", Operator::GreaterOrEqual),
        ("=", Operator::Equal),
        ("<", Operator::Less),
        (">", Operator::Greater),
    ];
}

/// The operand of a comparison.
#[derive(Debug, Clone)]
pub(super) enum Literal {
    /// From the text form: it takes the type of the field.
    Word(String),
    /// From the list form.
    Json(Json),
}

impl Filter {
    /// Parses the text form: `name =~ m/^web/ and not offline`.
    ///
    /// # Errors
    /// Names what was expected and where, or the limit that the filter exceeds.
    pub fn parse(text: &str) -> Result<Self, FilterError> {
        text_form::parse(text).map(Self)
    }

    /// Parses the list form: `["&", ["=~", "name", "^web"], ["!", ["?", "offline"]]]`.
    ///
    /// # Errors
    /// Names the malformed part, or the limit that the filter exceeds.
    pub fn from_json(list: &Json) -> Result<Self, FilterError> {
        list_form::parse(list).map(Self)
    }

    /// Returns the names of the fields that the filter reads. Callers must refuse those that they do not have.
    pub fn fields(&self) -> Vec<&str> {
        let (mut names, mut pending) = (Vec::new(), vec![&self.0]);
        while let Some(node) = pending.pop() {
            match node {
                Node::And(parts) | Node::Or(parts) => pending.extend(parts.iter().rev()),
                Node::Not(part) => pending.push(part),
                Node::Field(name, _) => names.push(name.as_str()),
            }
        }
        names
    }

    /// Returns whether a row passes. A row does not pass if the result depends on a [`Value::Unknown`].
    ///
    /// # Errors
    /// When a literal does not fit the type of its field.
    pub fn matches(&self, field: &dyn Fn(&str) -> Value) -> Result<bool, FilterError> {
        Ok(evaluate(&self.0, field)? == Some(true))
    }
}

/// Evaluates in three-valued logic; `None` is unknown.
fn evaluate(node: &Node, field: &dyn Fn(&str) -> Value) -> Result<Option<bool>, FilterError> {
    // No short circuit, so that a wrong literal is reported whatever the other parts say.
    let join = |parts: &[Node], decisive: bool| {
        let results = parts.iter().map(|part| evaluate(part, field)).collect::<Result<Vec<_>, _>>()?;
        Ok(match results.contains(&Some(decisive)) {
            true => Some(decisive),
            false => (!results.contains(&None)).then_some(!decisive),
        })
    };
    match node {
        Node::And(parts) => join(parts, false),
        Node::Or(parts) => join(parts, true),
        Node::Not(part) => Ok(evaluate(part, field)?.map(|result| !result)),
        Node::Field(name, test) => compare::holds(name, test, &field(name)),
    }
}
