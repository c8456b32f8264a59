//! `gnt-hooks audit`: lists the existing instances that a guard would deny.

use muster_client::Master;
use muster_proto::v1::{
    GuardAuditBegin, GuardAuditInput, guard_audit_event::Event, guard_audit_input::Input,
};
use tonic::Status;

use super::{rehearse::sent_files, texts};
use crate::{
    args::{ConnectionFlags, GuardAuditFlags},
    exit::Failure,
    output::{hook_audit::AuditReport, note, print, print_json, text::visible_line},
};

pub(super) async fn run(connection: &ConnectionFlags, flags: GuardAuditFlags) -> Result<(), Failure> {
    let begin = GuardAuditBegin { instances: texts(flags.instances), script: flags.script };
    let mut inputs = vec![Input::Begin(begin)];
    if let Some(set) = &flags.set {
        inputs.extend(sent_files(set, "set")?.into_iter().map(Input::File));
    }
    let report = audit(&Master::connect(connection).await?, inputs).await?;
    for text in &report.done.notes {
        note(&format!("note: {}", visible_line(text)));
    }
    if flags.json.json {
        print_json(&report.json())?;
    } else {
        print(&report.text())?;
    }
    if !report.denials.is_empty() {
        return Err(Failure::Told);
    }
    if !report.doubts.is_empty() {
        return Err(Failure::Impossible("the answers of some scripts are not known".to_owned()));
    }
    Ok(())
}

async fn audit(master: &Master, inputs: Vec<Input>) -> Result<AuditReport, Failure> {
    let inputs = inputs.into_iter().map(|input| GuardAuditInput { input: Some(input) });
    // Without the usual timeout, because a set may take long to send.
    let mut events = master.present_state().audit_guards(tokio_stream::iter(inputs)).await?.into_inner();
    let (mut denials, mut doubts) = (Vec::new(), Vec::new());
    while let Some(event) = events.message().await? {
        match event.event {
            Some(Event::Progress(progress)) => {
                note(&format!("progress: {} of {} instances", progress.done, progress.instances));
            }
            Some(Event::Denial(denial)) => denials.push(denial),
            Some(Event::Doubt(doubt)) => doubts.push(doubt),
            Some(Event::Done(done)) => return Ok(AuditReport::new(denials, doubts, done)),
            None => {}
        }
    }
    Err(Status::unavailable("the master ended the audit before it finished").into())
}
