//! A survey of which members respond now, and whether they can elect a leader.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;

use crate::{replica::Replica, types::LogId, wire::last_entry_of};

/// A member that is up answers within this time, also on a busy host.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// The recent responses of the other members. Nodes are those of [`Contact`](crate::Contact).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Survey {
    /// Whether more than half of those that vote are there, this one included.
    pub has_majority: bool,
    /// The nodes whose members do not answer, sorted.
    pub silent: Vec<String>,
    /// The node whose member has the newest log, if that has entries which this member lacks.
    pub newer: Option<String>,
    /// The nodes whose members run an older release and refuse this one, if it can't be elected without them; sorted.
    pub outdated: Vec<String>,
}

impl Replica {
    /// Asks all other members at once. Nothing changes by that, neither here nor there.
    pub async fn survey(&self) -> Survey {
        let (own, last) = (self.id(), self.0.log.last());
        let members = self.state().members;
        let ask = |format| {
            join_all(members.iter().filter(|(id, _)| **id != own).map(move |(id, member)| async move {
                let answer = last_entry_of(&*self.0.wire, (*id, &member.contact), format);
                (member, timeout(ANSWER_LIMIT, answer).await.ok())
            }))
        };
        let (answers, in_own_format) = tokio::join!(ask(None), ask(Some(self.0.formats.sent.number())));
        let refused = answers
            .iter()
            .zip(&in_own_format)
            .filter(|((_, any), (_, own))| matches!((any, own), (Some(Ok(_)), Some(Err(_)))));
        let refused = refused.map(|((member, _), _)| member).filter(|member| member.votes);
        let mut outdated: Vec<String> = refused.map(|member| member.contact.node.clone()).collect();
        outdated.sort();
        let answers: Vec<_> =
            answers.into_iter().map(|(member, answer)| (member, answer.and_then(Result::ok))).collect();
        let voters = members.values().filter(|member| member.votes).count();
        let there = answers.iter().filter(|(member, answer)| member.votes && answer.is_some()).count();
        let votes = members.get(&own).is_some_and(|member| member.votes);
        let newest: Option<(Option<LogId>, &str)> = answers
            .iter()
            .filter_map(|(member, answer)| Some(((*answer)?, member.contact.node.as_str())))
            .max();
        let is_silent = |(_, answer): &&(_, Option<_>)| answer.is_none();
        let mut silent: Vec<String> =
            answers.iter().filter(is_silent).map(|(member, _)| member.contact.node.clone()).collect();
        silent.sort();
        if (there - outdated.len() + usize::from(votes)) * 2 > voters {
            outdated.clear();
        }
        Survey {
            has_majority: (there + usize::from(votes)) * 2 > voters,
            silent,
            outdated,
            newer: newest.filter(|(newest, _)| *newest > last).map(|(_, node)| node.to_owned()),
        }
    }
}
