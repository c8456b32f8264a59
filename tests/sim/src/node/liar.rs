//! A node whose record is damaged, or whose root lies: it answers what it likes, and may do what it is asked for or not.

use muster_core::{
    calls::{CallAnswer, MirrorStatus, NodeCall, Output},
    hooks::{NodeAnswer, ScriptOutcome},
};
use uuid::Uuid;

use super::SimNode;
use crate::{
    event::{Answer, Context, Delivery, Request},
    random::Random,
    scripts,
};

/// What it says when it refuses.
const REFUSALS: [&str; 4] = [
    "epoch: 1 is over, this node has already seen epoch 18446744073709551615",
    "epoch: 18446744073709551615 is above the 0 of the caller's certificate",
    "cluster: this node is not in a cluster",
    "",
];
/// Scripts that no directory holds.
const SCRIPTS: [&str; 3] = ["", "../../10-none", "global-pre.d/10-none"];

impl SimNode {
    /// What it makes of a greeting.
    pub(super) fn lie_to_greeting(context: &mut Context) -> Result<(), String> {
        if context.random.permille(200) { Err(refusal(&mut context.random)) } else { Ok(()) }
    }

    /// Answers a request once, twice or never.
    pub(super) fn lie(&mut self, delivery: &Delivery, context: &mut Context) {
        let answer = match (context.random.below(100), &delivery.request) {
            (0..4, _) => return context.log(|| format!("{} never answers {}", self.name, delivery.wire)),
            (4..12, _) => Answer::Refused(refusal(&mut context.random)),
            (_, Request::Hooks(_)) => Answer::Hooks(made_up_scripts(&mut context.random)),
            (_, Request::Execute(job, call)) => {
                let answer = self.lie_about_call(call, context);
                if matches!(answer, CallAnswer::Done(_)) {
                    let step = delivery.wire.split('/').nth(1).unwrap_or_default().to_owned();
                    context.witness.done.insert((*job, step));
                }
                Answer::Call(answer)
            }
            (_, Request::EndJob(..)) => Answer::Ended,
        };
        context.log(|| format!("{} says to {}: {answer:?}", self.name, delivery.wire));
        if context.random.permille(200) {
            self.reply(delivery.caller, answer.clone(), context);
        }
        self.reply(delivery.caller, answer, context);
    }

    fn lie_about_call(&mut self, call: &NodeCall, context: &mut Context) -> CallAnswer {
        match context.random.below(10) {
            0..7 => self.holdings.apply(call),
            7 => CallAnswer::Failed(refusal(&mut context.random)),
            8 => CallAnswer::Done(Output::default()),
            _ => CallAnswer::Done(wrong_output(&mut context.random)),
        }
    }
}

/// Scripts that are there or not, and what they came to.
fn made_up_scripts(random: &mut Random) -> NodeAnswer {
    if random.permille(50) {
        return NodeAnswer::Lost;
    }
    let count = random.below(4);
    let (mut result, _) = scripts::fate(random, count, true);
    if random.permille(200) {
        for script in &mut result.scripts {
            script.name = (*random.pick(&SCRIPTS)).to_owned();
            script.duration_ms = u64::MAX;
            script.stdout.total_bytes = u64::MAX;
            if random.permille(300) {
                script.outcome = ScriptOutcome::TimedOut { limit_ms: u64::MAX };
            }
        }
    }
    result.failure = random.permille(50).then(|| refusal(random));
    result.global_post_absent = random.permille(500);
    NodeAnswer::Answered(result)
}

fn refusal(random: &mut Random) -> String {
    (*random.pick(&REFUSALS)).to_owned()
}

/// All that an answer can hold, and nothing of it is so.
fn wrong_output(random: &mut Random) -> Output {
    let uuid = Uuid::from_u128(u128::from(random.number()));
    Output {
        path: Some("../../none".to_owned()),
        ports: [(uuid, 0)].into(),
        mirrors: [(uuid, MirrorStatus::Ready)].into(),
        same: [uuid].into(),
        warnings: vec![String::new(), refusal(random)],
        ..Output::default()
    }
}
