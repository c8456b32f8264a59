//! Membership, voters and leadership of the Raft group. Members are added or removed one at a time.
//!
//! With an odd number of members, all vote. With an even number, one member other than the leader has a store replica
//! but no vote: with two voters on two hosts, rebooting either would stop the group.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::join_all;
use openraft::ChangeMembers;
use tokio::time::timeout;
use uuid::Uuid;

use crate::{
    replica::{Replica, ReplicaError, refused},
    state::State,
    types::{Contact, MemberId},
};

/// What the target of a change of leaders may still lack when it is asked for; it is in step, then, or away.
const IN_STEP_LIMIT: Duration = Duration::from_secs(5);
/// Without a majority, a change waits until there is one again; its caller does not.
const CHANGE_LIMIT: Duration = Duration::from_secs(10);
/// A target that has not taken over by then will not: an election has ended the attempt.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(10);

/// Who votes in a group of `members`. With an even number, the one that does not is one that did not before, if there is one.
fn voters(members: &BTreeSet<Uuid>, before: &BTreeSet<Uuid>, leader: Uuid) -> BTreeSet<Uuid> {
    let mut voters = members.clone();
    if members.len().is_multiple_of(2) {
        let others = || members.iter().filter(|id| **id != leader);
        let spare = others().find(|id| !before.contains(id)).or_else(|| others().next_back()).copied();
        voters.retain(|id| Some(*id) != spare);
    }
    voters
}

fn voters_of(state: &State) -> BTreeSet<Uuid> {
    state.members.iter().filter(|(_, member)| member.votes).map(|(id, _)| *id).collect()
}

fn member_ids(ids: &BTreeSet<Uuid>) -> BTreeSet<MemberId> {
    ids.iter().copied().map(MemberId).collect()
}

impl Replica {
    /// Adds a member: it gets all that the group has, then votes if the number of members is odd. One that does not get in step
    /// within `limit` is taken out again. For a member that is there already, only the contact changes.
    pub async fn add(&self, id: Uuid, contact: Contact, limit: Duration) -> Result<(), ReplicaError> {
        let _change = self.0.change.lock().await;
        let state = self.leading()?;
        let known = state.members.get(&id).map(|member| &member.contact);
        if known.is_none() {
            let away = self.away(id).await?;
            away.is_empty().then_some(()).ok_or(ReplicaError::Away(away))?;
        }
        if known != Some(&contact) {
            let node = ChangeMembers::SetNodes(BTreeMap::from([(MemberId(id), contact)]));
            self.change(node, "add a member").await?;
        }
        if let Err(error) = self.in_step(id, limit).await {
            if known.is_none() {
                self.change(
                    ChangeMembers::RemoveNodes([MemberId(id)].into()),
                    "remove a member that did not catch up",
                )
                .await?;
            }
            return Err(error);
        }
        self.set_voters(|members| members.insert(id)).await
    }

    /// Removes a member; one that is gone is fine. A leader can't remove itself: another one has to lead first.
    pub async fn remove(&self, id: Uuid) -> Result<(), ReplicaError> {
        let _change = self.0.change.lock().await;
        if id == self.id() {
            return Err(ReplicaError::Leads);
        }
        if !self.leading()?.members.contains_key(&id) {
            return Ok(());
        }
        let away = self.away(id).await?;
        // Who is off may always leave: somebody has to be the first.
        if !away.is_empty() && self.in_step(id, Duration::ZERO).await.is_ok() {
            return Err(ReplicaError::Away(away));
        }
        // First it stops voting: only then can the library forget it.
        self.set_voters(|members| members.remove(&id)).await?;
        self.change(ChangeMembers::RemoveNodes([MemberId(id)].into()), "remove a member").await
    }

    /// The members besides this one that do not answer now. One that is off while others come and go would refuse the vote of
    /// those that came, and listen to those that left.
    async fn away(&self, besides: Uuid) -> Result<Vec<String>, ReplicaError> {
        let state = self.leading()?;
        let confirmed = self.confirm(state.leads.unwrap_or_default());
        let confirmed = timeout(CHANGE_LIMIT, confirmed).await.map_err(|_| ReplicaError::NoMajority)?;
        confirmed.map_err(refused("commit an entry"))?;
        // Who has this entry is there.
        self.watch().wait_for(|now| now.applied > state.applied).await.map_err(refused("commit an entry"))?;
        let others = state.members.into_iter().filter(|(id, _)| ![besides, self.id()].contains(id));
        let asked = others.map(|(id, member)| async move {
            (self.in_step(id, IN_STEP_LIMIT).await.is_err()).then_some(member.contact.node)
        });
        Ok(join_all(asked).await.into_iter().flatten().collect())
    }

    /// Has another member lead, and returns when it does. Only to one that is in step: until it leads, nothing is committed.
    ///
    /// Does not wait for a member that is being added, which can take long: that is over when another one leads.
    pub async fn hand_over(&self, to: Uuid) -> Result<(), ReplicaError> {
        let state = self.leading()?;
        if to == self.id() {
            return Ok(());
        }
        let member = state.members.get(&to).ok_or(ReplicaError::NotMember(to))?;
        self.in_step(to, IN_STEP_LIMIT).await?;
        let mut voters = voters_of(&state);
        if !member.votes {
            // It gets the vote of another member: of this one, if nobody else has one.
            let other = voters.iter().find(|id| **id != self.id()).copied().unwrap_or(self.id());
            voters.remove(&other);
            voters.insert(to);
            self.change(ChangeMembers::ReplaceAllVoters(member_ids(&voters)), "transfer a vote").await?;
        }
        if voters.contains(&self.id()) {
            self.0
                .raft
                .trigger()
                .transfer_leader(MemberId(to))
                .await
                .map_err(refused("transfer leadership"))?;
        }
        let mut state = self.watch();
        let taken = timeout(HAND_OVER_LIMIT, state.wait_for(|state| state.leader == Some(to))).await;
        taken.is_ok_and(|taken| taken.is_ok()).then_some(()).ok_or(ReplicaError::NotTaken(to))
    }

    fn leading(&self) -> Result<State, ReplicaError> {
        Some(self.state()).filter(|state| state.leads.is_some()).ok_or(ReplicaError::NotLeader)
    }

    /// Waits until a member has all that was committed when this was called.
    async fn in_step(&self, id: Uuid, limit: Duration) -> Result<(), ReplicaError> {
        let mut state = self.watch();
        let applied = self.state().applied;
        let in_step = state.wait_for(|state| {
            let matched = state.members.get(&id).and_then(|member| member.matched);
            state.leads.is_none() || matched >= Some(applied)
        });
        match timeout(limit, in_step).await {
            Ok(Ok(state)) if state.leads.is_some() => Ok(()),
            Ok(_) => Err(ReplicaError::NotLeader),
            Err(_) => Err(ReplicaError::NotInStep(id)),
        }
    }

    /// Gives the votes as the rule says for the members with one more or less.
    async fn set_voters(&self, change: impl FnOnce(&mut BTreeSet<Uuid>) -> bool) -> Result<(), ReplicaError> {
        let state = self.state();
        let mut members = state.members.keys().copied().collect();
        change(&mut members);
        let before = voters_of(&state);
        let after = voters(&members, &before, self.id());
        if after == before {
            return Ok(());
        }
        self.change(ChangeMembers::ReplaceAllVoters(member_ids(&after)), "change the voters").await
    }

    async fn change(
        &self,
        change: ChangeMembers<MemberId, Contact>,
        doing: &'static str,
    ) -> Result<(), ReplicaError> {
        // `true`: who loses its vote stays a member.
        // A task of its own: a change of votes has two steps, and must not stop between them when nobody waits any more.
        let raft = self.0.raft.clone();
        let changed = tokio::spawn(async move { raft.change_membership(change, true).await });
        let changed = timeout(CHANGE_LIMIT, changed).await.map_err(|_| ReplicaError::NoMajority)?;
        let changed = changed.map_err(refused(doing))?.map_err(refused(doing))?;
        // What is decided next is decided by the state, so it has to know of this.
        let number = changed.log_id.index();
        let mut state = self.watch();
        state.wait_for(|state| state.applied >= number).await.map(drop).map_err(refused(doing))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_odd_number_votes() {
        let ids: Vec<Uuid> = (1..=5).map(Uuid::from_u128).collect();
        let set =
            |numbers: &[usize]| -> BTreeSet<Uuid> { numbers.iter().map(|number| ids[number - 1]).collect() };
        let check = |members: &[usize], before: &[usize], leader: usize, expected: &[usize]| {
            assert_eq!(voters(&set(members), &set(before), ids[leader - 1]), set(expected), "{members:?}");
        };
        check(&[1], &[1], 1, &[1]);
        check(&[1, 2], &[1], 1, &[1]);
        check(&[1, 2], &[2], 2, &[2]);
        check(&[1, 2, 3], &[1], 1, &[1, 2, 3]);
        check(&[1, 2, 3, 4], &[1, 2, 3], 2, &[1, 2, 3]);
        check(&[1, 2, 3, 4], &[1, 2, 3, 4], 4, &[1, 2, 4]);
        check(&[1, 2, 3, 4, 5], &[1, 2, 3], 2, &[1, 2, 3, 4, 5]);
    }
}
