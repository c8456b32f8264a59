//! Arguments of `gnt-cluster watcher`.

use std::time::Duration;

use clap::Subcommand;

use super::{amounts, common::AsJson};

/// Verbs of `gnt-cluster watcher`.
#[derive(Debug, Subcommand)]
pub(crate) enum WatcherVerb {
    /// Hold automatic restarts, recovery and scheduled backups for a while; jobs that are in the queue continue
    Pause {
        /// For example 30m, 2h or 1d; without a unit: seconds
        #[arg(value_parser = pause)]
        duration: Duration,
        #[command(flatten)]
        output: AsJson,
    },
    /// End the pause, and a suspension of recovery
    Continue(AsJson),
    /// Show whether the watcher is paused, and what restarts and recoveries wait for
    Info(AsJson),
}

/// Parses Ganeti's time specification, which is that of an age.
fn pause(text: &str) -> Result<Duration, String> {
    match amounts::age(text) {
        Ok(amounts::Age(length)) if !text.eq_ignore_ascii_case("all") => Ok(length),
        Ok(_) | Err(_) => {
            Err("it must be a duration, for example 30m, 2h or 1d (without a unit: seconds)".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_have_ganetis_units() {
        for (text, seconds) in
            [("90", 90), ("0", 0), ("5s", 5), ("2m", 120), ("1h", 3600), ("1d", 86_400), ("1w", 604_800)]
        {
            assert_eq!(pause(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        for text in ["", "all", "-5", "h", "5M", "soon", "99999999999999999999"] {
            assert!(pause(text).unwrap_err().contains("for example 30m"), "{text:?}");
        }
    }
}
