//! Recursive-descent parser of the text form.
//!
//! ```text
//! filter    = all { "or" all }
//! all       = one { "and" one }
//! one       = "not" one | "(" filter ")" | condition
//! condition = FIELD [ OPERATOR value ] | value [ "not" ] "in" FIELD
//! ```

use super::{
    pattern::Patterns,
    tree::{DEPTH_MAX, FilterError, Literal, Node, Operator, Test, excerpt},
};

const TEXT_BYTES_MAX: usize = 64 << 10;
const DELIMITERS: [char; 4] = ['/', '#', '^', '|'];
const FLAGS: [char; 2] = ['i', 's'];
const OPERATORS: &str = "an operator (== != < <= > >= =~ !~ =* !*), `and` or `or`";

struct Parser<'a> {
    /// The input that is not parsed yet, without leading whitespace.
    rest: &'a str,
    patterns: Patterns,
}

pub(super) fn parse(text: &str) -> Result<Node, FilterError> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(FilterError(format!(
            "the filter has {} bytes: the limit is {TEXT_BYTES_MAX}",
            text.len()
        )));
    }
    let mut parser = Parser { rest: text.trim_start(), patterns: Patterns::default() };
    let node = parser.any(0)?;
    if parser.rest.is_empty() { Ok(node) } else { Err(parser.expected("`and` or `or`")) }
}

fn is_in_name(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | '.' | '/')
}

fn ends_word(character: char) -> bool {
    character.is_whitespace() || character == ')'
}

/// Splits a text before the first character for which `is_end` holds.
fn split_before(text: &str, is_end: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(is_end).unwrap_or(text.len()))
}

fn negated_if(is_negated: bool, node: Node) -> Node {
    if is_negated { Node::Not(Box::new(node)) } else { node }
}

/// Splits `/SOURCE/FLAGS REST` into its parts; `None` if the closing delimiter is missing.
///
/// As in Ganeti, a backslash escapes the delimiter and itself. Any other backslash is part of the source.
fn split_regex(text: &str) -> Option<(String, &str, &str)> {
    let mut characters = text.chars();
    let delimiter = characters.next().filter(|first| DELIMITERS.contains(first))?;
    let mut source = String::new();
    loop {
        match characters.next()? {
            '\\' => match characters.next()? {
                escaped if escaped == delimiter || escaped == '\\' => source.push(escaped),
                other => source.extend(['\\', other]),
            },
            end if end == delimiter => break,
            other => source.push(other),
        }
    }
    let (flags, rest) = split_before(characters.as_str(), ends_word);
    Some((source, flags, rest))
}

impl<'a> Parser<'a> {
    fn expected(&self, what: &str) -> FilterError {
        let place = match self.rest {
            "" => "at its end".to_owned(),
            rest => format!("before {:?}", excerpt(rest)),
        };
        let hint = if self.rest.starts_with(['|', '&', '!']) && !self.rest.starts_with("!=") {
            "; write `or`, `and` and `not` as words"
        } else {
            ""
        };
        FilterError(format!("cannot parse the filter: expected {what} {place}{hint}"))
    }

    fn continue_at(&mut self, rest: &'a str) {
        self.rest = rest.trim_start();
    }

    /// Consumes a sign if it comes next.
    fn sign(&mut self, sign: &str) -> bool {
        self.rest.strip_prefix(sign).map(|rest| self.continue_at(rest)).is_some()
    }

    /// Consumes a keyword if it comes next as a whole word.
    fn keyword(&mut self, keyword: &str) -> bool {
        split_before(self.rest, |character| !is_in_name(character)).0 == keyword && self.sign(keyword)
    }

    fn any(&mut self, depth: usize) -> Result<Node, FilterError> {
        let mut parts = vec![self.all(depth)?];
        while self.keyword("or") {
            parts.push(self.all(depth)?);
        }
        Ok(Node::Or(parts))
    }

    fn all(&mut self, depth: usize) -> Result<Node, FilterError> {
        let mut parts = vec![self.one(depth)?];
        while self.keyword("and") {
            parts.push(self.one(depth)?);
        }
        Ok(Node::And(parts))
    }

    fn one(&mut self, depth: usize) -> Result<Node, FilterError> {
        if depth > DEPTH_MAX {
            return Err(FilterError::too_deep());
        }
        if self.keyword("not") {
            return Ok(Node::Not(Box::new(self.one(depth + 1)?)));
        }
        if self.sign("(") {
            let inner = self.any(depth + 1)?;
            return if self.sign(")") { Ok(inner) } else { Err(self.expected("`and`, `or` or `)`")) };
        }
        match self.membership()? {
            Some(node) => Ok(node),
            None => self.comparison(),
        }
    }

    /// Parses `VALUE [not] in FIELD`, or consumes nothing.
    fn membership(&mut self) -> Result<Option<Node>, FilterError> {
        let start = self.rest;
        let is_quoted = start.starts_with(['"', '\'']);
        // `name== in` compares a field with the word `in`.
        let has_operator =
            || split_before(start, ends_word).0.contains(['=', '<', '>', '~', '*', '(', '|', '&']);
        if !is_quoted && (start.is_empty() || start.starts_with(')') || has_operator()) {
            return Ok(None);
        }
        let value = self.value()?;
        let is_negated = self.keyword("not");
        if self.keyword("in") {
            let node = Node::Field(self.field()?, Test::Has(Literal::Word(value)));
            return Ok(Some(negated_if(is_negated, node)));
        }
        if is_quoted {
            return Err(self.expected("`in` or `not in`"));
        }
        self.rest = start;
        Ok(None)
    }

    fn field(&mut self) -> Result<String, FilterError> {
        let (name, rest) = split_before(self.rest, |character| !is_in_name(character));
        if matches!(name, "" | "and" | "or" | "not" | "in") {
            return Err(self.expected("a field"));
        }
        self.continue_at(rest);
        Ok(name.to_owned())
    }

    fn comparison(&mut self) -> Result<Node, FilterError> {
        let name = self.field()?;
        for (sign, is_negated) in [("=~", false), ("!~", true), ("=*", false), ("!*", true)] {
            if self.sign(sign) {
                let test = if sign.ends_with('~') { self.regex()? } else { self.glob()? };
                return Ok(negated_if(is_negated, Node::Field(name, test)));
            }
        }
        // These would otherwise compare with a word that begins with their last sign.
        if ["=>", "=<", "<>", "===", "!=="].iter().any(|sign| self.rest.starts_with(sign)) {
            return Err(self.expected(OPERATORS));
        }
        if let Some((_, operator)) = Operator::SIGNS.into_iter().find(|(sign, _)| self.sign(sign)) {
            return Ok(Node::Field(name, Test::Compare(operator, Literal::Word(self.value()?))));
        }
        let next = split_before(self.rest, |character| !is_in_name(character)).0;
        if self.rest.is_empty() || self.rest.starts_with(')') || matches!(next, "and" | "or") {
            return Ok(Node::Field(name, Test::IsSet));
        }
        Err(self.expected(OPERATORS))
    }

    fn glob(&mut self) -> Result<Test, FilterError> {
        let glob = self.value()?;
        Ok(Test::Matches(self.patterns.glob(&glob)?))
    }

    /// Parses what follows `=~`: a regular expression between delimiters, or else a substring.
    fn regex(&mut self) -> Result<Test, FilterError> {
        let marked = self.rest.strip_prefix('m').filter(|rest| rest.starts_with(DELIMITERS));
        let has_known_flags = |flags: &str| flags.chars().all(|flag| FLAGS.contains(&flag));
        let (source, flags, rest) = match (split_regex(marked.unwrap_or(self.rest)), marked) {
            (Some(parts), _) if has_known_flags(parts.1) => parts,
            (Some((_, flags, _)), Some(_)) => {
                return Err(FilterError(format!(
                    "the regular expression has the unknown flags {:?}: the flags are i and s",
                    excerpt(flags)
                )));
            }
            (None, Some(_)) => return Err(self.expected("a regular expression with a closing delimiter")),
            (_, None) => return Ok(Test::Substring(self.value()?)),
        };
        let typed = &self.rest[..self.rest.len() - rest.len()];
        // Without the `m`, `a =~ /srv and b =~ srv/` is two conditions.
        if marked.is_none() && (typed.contains(" and ") || typed.contains(" or ")) {
            return Ok(Test::Substring(self.value()?));
        }
        let pattern = self.patterns.regex(&source, flags)?;
        self.continue_at(rest);
        let is_path =
            typed.starts_with('/') && !typed.contains(|character| r"^$*+?[]{}()|\ ".contains(character));
        Ok(if is_path { Test::SubstringOrMatches(typed.to_owned(), pattern) } else { Test::Matches(pattern) })
    }

    /// Parses a word, or a text between quotes.
    fn value(&mut self) -> Result<String, FilterError> {
        let (value, rest) = match self.rest.chars().next() {
            Some(quote @ ('"' | '\'')) => self.rest[1..].split_once(quote).ok_or_else(|| {
                FilterError(format!(
                    "cannot parse the filter: the quote is not closed in {:?}",
                    excerpt(self.rest)
                ))
            })?,
            Some(_) | None => match split_before(self.rest, ends_word) {
                ("", _) => return Err(self.expected("a value")),
                (word, _) if word.contains(['|', '&', '(']) => {
                    return Err(FilterError(format!(
                        "cannot parse the filter: put {:?} in quotes, or write `or` and `and` as words",
                        excerpt(word)
                    )));
                }
                parts => parts,
            },
        };
        self.continue_at(rest);
        Ok(value.to_owned())
    }
}
