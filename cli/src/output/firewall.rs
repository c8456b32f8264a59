//! Output of `gnt-firewall`: listings, `info`, and verdicts.

use muster_proto::v1::{
    ConnectionEnd, ConnectionVerdict, SecurityGroupInfo, SecurityGroupMember, SecurityRule, TierVerdict,
};
use serde_json::{Value as Json, json};

use super::{
    fields::{Field, Value, field, some_text, whole_object},
    list::Columns,
    words::firewall::{headline, reasons},
};

pub(crate) const DEFAULT: &[&str] = &["name", "project", "rule_cnt", "networks", "member_cnt"];

pub(crate) const FIELDS: &[Field<SecurityGroupInfo>] = &[
    field("name", "Group", |it: &SecurityGroupInfo| Value::text(&it.name)),
    field("uuid", "UUID", |it: &SecurityGroupInfo| Value::text(&it.uuid)),
    field("project", "Project", |it: &SecurityGroupInfo| Value::text(it.project())),
    field("networks", "Networks", |it: &SecurityGroupInfo| Value::List(it.networks.clone())),
    field("rule_cnt", "Rules", |it: &SecurityGroupInfo| Value::number(it.rules.len())),
    field("member_cnt", "Members", |it: &SecurityGroupInfo| Value::number(it.members.len())),
    field("rules", "RuleList", |it: &SecurityGroupInfo| {
        Value::List(it.rules.iter().map(|rule| rule.text.clone()).collect())
    }),
    field("members", "MemberList", |it: &SecurityGroupInfo| {
        Value::List(it.members.iter().map(|member| format!("{}/{}", member.instance, member.nic)).collect())
    }),
];

pub(crate) fn group_json(group: &SecurityGroupInfo) -> Json {
    let rule = |it: &SecurityRule| json!({ "rule": it.text, "packets": it.packets, "bytes": it.bytes });
    let member = |it: &SecurityGroupMember| json!({ "instance": it.instance, "nic": it.nic, "addresses": it.addresses });
    let mut object = whole_object(FIELDS, group);
    object.insert("rules".to_owned(), group.rules.iter().map(rule).collect());
    object.insert("members".to_owned(), group.members.iter().map(member).collect());
    Json::Object(object)
}

pub(crate) fn group_text(group: &SecurityGroupInfo) -> String {
    let about = some_text(FIELDS, group, |field| ["uuid", "project", "networks"].contains(&field));
    let mut text = format!("Security group {}\n{about}", group.name);
    if group.rules.is_empty() {
        text += "  no rules\n";
    } else {
        let mut table = Columns::new(2);
        table.titles(["Rule", "Packets", "Bytes"].into_iter());
        for rule in &group.rules {
            let counts =
                [rule.packets, rule.bytes].map(|count| count.map_or("-".to_owned(), |it| it.to_string()));
            table.row(std::iter::once(rule.text.clone()).chain(counts));
        }
        text.extend(table.render(&[false, true, true]).lines().map(|line| format!("  {line}\n")));
    }
    for member in &group.members {
        text +=
            &format!("  instance {}, nic/{}, {}\n", member.instance, member.nic, member.addresses.join(" "));
    }
    text
}

pub(crate) fn verdict_text(verdict: &ConnectionVerdict) -> String {
    reasons(verdict).iter().fold(headline(verdict), |text, reason| format!("{text}\n  {reason}"))
}

pub(crate) fn verdict_json(verdict: &ConnectionVerdict) -> Json {
    let tier = |it: &TierVerdict| json!({ "tier": it.tier, "groups": it.groups, "group": it.group, "rule": it.rule });
    let end = |it: &ConnectionEnd| {
        let nic = it.instance.as_ref().map(|_| it.nic);
        json!({ "address": it.address, "instance": it.instance, "nic": nic, "verdicts": Vec::from_iter(it.verdicts.iter().map(tier)) })
    };
    json!({
        "passes": verdict.passes,
        "service": verdict.service,
        "source": verdict.source.as_ref().map(end),
        "destination": verdict.destination.as_ref().map(end),
    })
}
