//! Bounded XML parsing, and lookups by local name: exporters disagree on namespaces and on case.

use std::collections::BTreeSet;

use roxmltree::{Document, Error, Node, ParsingOptions};

use super::error::{OvfError, quoted};

/// Room for license texts in many languages, within one gRPC message.
pub const DESCRIPTOR_BYTES_MAX: usize = 2 << 20;
const NODES_MAX: u32 = 100_000;
/// These two bound the parser's searches for duplicate namespaces and attributes.
const PREFIXES_MAX: usize = 64;
const QUOTES_PER_TAG_MAX: usize = 4096;

/// Parses a document that has no DTD, and so no entities.
pub(super) fn parse(text: &str) -> Result<Document<'_>, OvfError> {
    if text.len() > DESCRIPTOR_BYTES_MAX {
        return Err(OvfError(format!("the descriptor has more than {DESCRIPTOR_BYTES_MAX} bytes")));
    }
    let prefixes = BTreeSet::from_iter(text.split("xmlns:").skip(1).map(|rest| rest.split('=').next()));
    let is_crowded = |tag: &str| tag.matches(['"', '\'']).count() > QUOTES_PER_TAG_MAX;
    if prefixes.len() > PREFIXES_MAX || text.split('<').any(is_crowded) {
        return Err(OvfError("the descriptor has too many namespaces or attributes".to_owned()));
    }
    let options = ParsingOptions { allow_dtd: false, nodes_limit: NODES_MAX, ..ParsingOptions::default() };
    Document::parse_with_options(text.trim_start(), options).map_err(|error| {
        OvfError(if matches!(error, Error::DtdDetected) {
            "the descriptor has a DOCTYPE, whose entities could refer to other files: remove it".to_owned()
        } else {
            format!("the descriptor is not valid XML: {}", quoted(&error.to_string()))
        })
    })
}

/// An XML element.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Element<'a>(pub(super) Node<'a, 'a>);

impl<'a> Element<'a> {
    pub(super) fn name(self) -> &'a str {
        self.0.tag_name().name()
    }

    pub(super) fn is(self, name: &str) -> bool {
        self.name().eq_ignore_ascii_case(name)
    }

    pub(super) fn children(self) -> impl Iterator<Item = Element<'a>> {
        self.0.children().filter(Node::is_element).map(Element)
    }

    /// Iterates over the children of a name.
    pub(super) fn all(self, name: &'static str) -> impl Iterator<Item = Element<'a>> {
        self.children().filter(move |child| child.is(name))
    }

    /// Iterates over the elements of a name at any depth.
    pub(super) fn below(self, name: &'static str) -> impl Iterator<Item = Element<'a>> {
        self.0.descendants().map(Element).filter(move |element| element.is(name))
    }

    pub(super) fn child(self, name: &'static str) -> Option<Element<'a>> {
        self.all(name).next()
    }

    /// Returns its text, unless that is blank.
    pub(super) fn text(self) -> Option<&'a str> {
        self.0.children().filter(Node::is_text).find_map(|node| filled(node.text()?))
    }

    /// Returns the text of a child.
    pub(super) fn field(self, name: &'static str) -> Option<&'a str> {
        self.child(name)?.text()
    }

    /// Returns an attribute, unless it is blank.
    pub(super) fn attribute(self, name: &str) -> Option<&'a str> {
        filled(self.0.attributes().find(|it| it.name().eq_ignore_ascii_case(name))?.value())
    }
}

fn filled(text: &str) -> Option<&str> {
    Some(text.trim()).filter(|text| !text.is_empty())
}

pub(super) fn is_true(text: &str) -> bool {
    text == "1" || text.eq_ignore_ascii_case("true")
}
