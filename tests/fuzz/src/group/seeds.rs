//! What real members say to each other, recorded.

use std::{
    collections::BTreeMap,
    io,
    path::Path,
    sync::{Arc, Mutex},
};

use muster_host::lock;
use muster_master::store::{Batch, FORMAT_VERSION, StoreMachine, entry_of};
use muster_replica::{Contact, Lane, Replica, Wire, recover};
use uuid::Uuid;

use super::{COPY, FOLLOWS, LEADS, OTHER, OWN, SEPARATOR, contact, member, rename};
use crate::{ANSWER_LIMIT, run};

/// Members in this process, and each one's messages with its answers.
#[derive(Default)]
struct Recorder {
    members: Mutex<BTreeMap<Uuid, Replica>>,
    heard: Mutex<BTreeMap<Uuid, Vec<[Vec<u8>; 2]>>>,
}

impl Recorder {
    fn member(&self, id: Uuid) -> Replica {
        lock(&self.members)[&id].clone()
    }

    fn record(&self, to: Uuid, message: Vec<u8>, answer: Vec<u8>) -> Vec<u8> {
        lock(&self.heard).entry(to).or_default().push([message, answer.clone()]);
        answer
    }
}

#[tonic::async_trait]
impl Wire for Recorder {
    async fn send(&self, to: Uuid, _: &Contact, _: Lane, message: Vec<u8>) -> io::Result<Vec<u8>> {
        let answer = self.member(to).receive(&message).await?;
        Ok(self.record(to, message, answer))
    }

    async fn send_copy(&self, to: Uuid, _: &Contact, message: Vec<u8>, file: &Path) -> io::Result<Vec<u8>> {
        let answer = self.member(to).receive_copy(&message, file).await?;
        Ok(self.record(to, [vec![COPY], message].concat(), answer))
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    run(async {
        let wire = Arc::new(Recorder::default());
        let (dir, founder) = member(wire.clone()).await;
        founder.found(contact("node1")).await.expect("it is alone");
        let from_log = grow(&wire, founder).await;
        // A group that is made from what another one left has no log to send.
        let store = || {
            Box::new(
                StoreMachine::open(&dir.path().join("cluster.db"), Default::default())
                    .expect("it was closed"),
            )
        };
        recover(dir.path(), store(), contact("node1")).await.expect("nothing is damaged");
        let survivor = Replica::open(dir.path(), store(), wire.clone()).await.expect("nothing is damaged");
        [from_log, grow(&wire, survivor).await].concat()
    })
}

/// Two members join a leader, which commits something and hands over to one of them.
async fn grow(wire: &Arc<Recorder>, leader: Replica) -> Vec<Vec<u8>> {
    let (_dir, second) = member(wire.clone()).await;
    let (_dir, third) = member(wire.clone()).await;
    lock(&wire.members).extend([&leader, &second, &third].map(|member| (member.id(), member.clone())));
    let term = leader.watch().wait_for(|state| state.leads.is_some()).await.expect("it is alone").term;
    leader.add(second.id(), contact("node2"), ANSWER_LIMIT).await.expect("it answers");
    let batch = Batch::archiving(vec![("job/1".to_owned(), "{}".to_owned())]);
    leader.commit(term, entry_of(FORMAT_VERSION, &batch)).await.expect("it votes alone");
    // On a busy machine an election may come first, which makes as good a seed.
    leader.add(third.id(), contact("node3"), ANSWER_LIMIT).await.ok();
    leader.hand_over(second.id()).await.ok();
    leader.close().await;
    let mut seeds = Vec::new();
    for follower in [second, third] {
        follower.close().await;
        let heard = lock(&wire.heard).remove(&follower.id()).unwrap_or_default();
        for (side, role, own, other) in [(0, FOLLOWS, &follower, &leader), (1, LEADS, &leader, &follower)] {
            let said = heard.iter().map(|both| &both[side][..]).collect::<Vec<_>>().join(SEPARATOR);
            seeds.push([vec![role], rename(&rename(&said, own.id(), OWN), other.id(), OTHER)].concat());
        }
    }
    seeds
}
