//! Implementation of `gnt-cluster status`, `silence` and `events`.

use muster_client::{Master, answer, watch_events};
use muster_core::text::visible_line;
use muster_proto::v1::{
    AddSilenceRequest, Event, EventBatch, GetStatusRequest, RemoveSilenceRequest, WatchEventsRequest,
};
use serde_json::json;

use crate::{
    args::health::{EventsFlags, HealthVerb, SilenceFlags, SilenceVerb},
    exit::Failure,
    output::{
        fields::{select, whole_object},
        health::{SILENCE_DEFAULT, SILENCE_FIELDS, status_json, status_text, time},
        note, print, print_json, terminal_safe_json,
    },
};

pub(super) async fn run(master: &Master, verb: HealthVerb) -> Result<(), Failure> {
    let mut health = master.health();
    match verb {
        HealthVerb::Status { verbose, output } => {
            let status = answer(health.get_status(GetStatusRequest {})).await?;
            if output.json {
                print_json(&status_json(&status))
            } else {
                print(&status_text(&status, verbose))
            }?;
            if status.health == "error" { Err(Failure::Told) } else { Ok(()) }
        }
        HealthVerb::Silence(SilenceVerb::Add(flags)) => silence(master, flags).await,
        HealthVerb::Silence(SilenceVerb::List(flags)) => {
            let selection = select(SILENCE_FIELDS, SILENCE_DEFAULT, &flags)?;
            let status = answer(health.get_status(GetStatusRequest {})).await?;
            if status.capacity.is_none() {
                return Err(Failure::Refused(
                    "listing silences needs a role in the whole cluster".to_owned(),
                ));
            }
            print(&selection.render(&status.silences)?)
        }
        HealthVerb::Silence(SilenceVerb::Remove { id, reason }) => {
            answer(health.remove_silence(RemoveSilenceRequest { id, reason: reason.text() })).await?;
            print(&format!("Removed silence {id}"))
        }
        HealthVerb::Events(flags) => events(master, flags).await,
    }
}

async fn silence(master: &Master, flags: SilenceFlags) -> Result<(), Failure> {
    let objects = [
        ("node", flags.node.map(Into::into)),
        ("instance", flags.instance.map(Into::into)),
        ("target", flags.target),
    ];
    let (object_type, object) =
        objects.into_iter().find_map(|(kind, name)| Some((kind.to_owned(), name?))).unwrap_or_default();
    let (code, reason) = (flags.code.unwrap_or_default(), flags.reason.unwrap_or_default());
    let duration_ms = flags.duration.as_millis().try_into().unwrap_or(u64::MAX);
    let request = AddSilenceRequest { code, object_type, object, duration_ms, reason };
    let added = answer(master.health().add_silence(request)).await?;
    if flags.output.json {
        return print_json(&whole_object(SILENCE_FIELDS, &added).into());
    }
    print(&format!("Silence {} lasts until {}", added.id, time(added.until_ms)))
}

async fn events(master: &Master, flags: EventsFlags) -> Result<(), Failure> {
    let EventsFlags { follow, last, after, kind, json } = flags;
    let request = WatchEventsRequest { after: after.unwrap_or_default(), last, follow, kinds: kind };
    let (mut all, mut in_gap) = (Vec::new(), false);
    let receive = |batch: EventBatch| {
        let is_new_gap = batch.expired && !in_gap;
        in_gap = batch.expired;
        if is_new_gap {
            note("warning: some events have expired, or were lost in a restore");
        }
        if !json {
            let line = |it: &Event| {
                format!("{} {} {:<16} {}", time(it.time_ms), it.id, it.type_name(), it.summary())
            };
            return batch.events.iter().try_for_each(|it| print(&visible_line(&line(it))));
        }
        all.extend(is_new_gap.then(|| json!({ "type": "expired" })));
        all.extend(batch.events.iter().map(Event::json));
        if follow {
            all.drain(..).try_for_each(|it| print(&terminal_safe_json(&it.to_string())))
        } else {
            Ok(())
        }
    };
    watch_events(master, request, receive).await?;
    if json { print_json(&all.into()) } else { Ok(()) }
}
