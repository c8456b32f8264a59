//! Parser of the remote API's list form: nested JSON lists in prefix notation.

use serde_json::Value as Json;

use super::{
    pattern::Patterns,
    tree::{DEPTH_MAX, FilterError, Literal, Node, Operator, Test, excerpt},
};

pub(super) fn parse(list: &Json) -> Result<Node, FilterError> {
    node(list, 1, &mut Patterns::default())
}

fn node(list: &Json, level: usize, patterns: &mut Patterns) -> Result<Node, FilterError> {
    if level > DEPTH_MAX {
        return Err(FilterError::too_deep());
    }
    let wrong = |expected: &str| {
        FilterError(format!("cannot parse the filter {}: expected {expected}", excerpt(&list.to_string())))
    };
    let Some([Json::String(sign), operands @ ..]) = list.as_array().map(Vec::as_slice) else {
        return Err(wrong("a list that starts with an operator"));
    };
    let mut nested = |part| node(part, level + 1, patterns);
    let field = |name: &String, test| Node::Field(name.clone(), test);
    let operator = Operator::SIGNS.iter().find(|(known, _)| known == sign).map(|(_, operator)| *operator);
    Ok(match (sign.as_str(), operands, operator) {
        ("&", parts, _) => Node::And(parts.iter().map(nested).collect::<Result<_, _>>()?),
        ("|", parts, _) => Node::Or(parts.iter().map(nested).collect::<Result<_, _>>()?),
        ("!", [part], _) => Node::Not(Box::new(nested(part)?)),
        ("!", ..) => return Err(wrong("one filter after the operator")),
        ("?", [Json::String(name)], _) => field(name, Test::IsSet),
        ("?", ..) => return Err(wrong("one field after the operator")),
        ("=~", [Json::String(name), Json::String(source)], _) => {
            field(name, Test::Matches(patterns.regex(source, "")?))
        }
        ("=~", ..) => return Err(wrong("a field and a regular expression after the operator")),
        ("=[]", [Json::String(name), value], _) => field(name, Test::Has(Literal::Json(value.clone()))),
        (_, [Json::String(name), value], Some(operator)) => {
            field(name, Test::Compare(operator, Literal::Json(value.clone())))
        }
        ("=[]", ..) | (_, _, Some(_)) => return Err(wrong("a field and a value after the operator")),
        (_, _, None) => return Err(wrong("one of the operators & | ! ? = == != < <= > >= =~ =[]")),
    })
}
