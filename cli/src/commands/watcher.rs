//! Implementation of `gnt-cluster watcher`.

use muster_client::{Master, answer};
use muster_proto::v1::{GetWatcherRequest, SetWatcherRequest, WatcherInfo};

use crate::{
    args::WatcherVerb,
    exit::Failure,
    output::{print, print_json, watcher as render},
};

pub(super) async fn run(master: &Master, verb: WatcherVerb) -> Result<(), Failure> {
    let (pause_ms, output, text): (_, _, fn(&WatcherInfo) -> String) = match verb {
        WatcherVerb::Pause { duration, output } => {
            (Some(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)), output, render::pause_text)
        }
        WatcherVerb::Continue(output) => (Some(0), output, |_| render::CONTINUED.to_owned()),
        WatcherVerb::Info(output) => (None, output, render::info_text),
    };
    let info = match pause_ms {
        Some(pause_ms) => answer(master.watcher().set_watcher(SetWatcherRequest { pause_ms })).await?,
        None => answer(master.watcher().get_watcher(GetWatcherRequest {})).await?,
    };
    if output.json { print_json(&render::json(&info)) } else { print(&text(&info)) }
}
