//! What was measured, as lines of text or one JSON document.

use std::{
    io::{self, Write},
    time::Duration,
};

use serde_json::{Value, json};

use crate::Failure;

/// Times of one thing.
#[derive(Debug, Default, Clone)]
pub(crate) struct Times(Vec<Duration>);

impl Times {
    pub(crate) fn add(&mut self, time: Duration) {
        let place = self.0.partition_point(|known| *known <= time);
        self.0.insert(place, time);
    }

    /// Of so many percent of all times, the longest.
    pub(crate) fn ms(&self, percent: usize) -> f64 {
        let last = self.0.len().saturating_sub(1);
        self.0.get(last * percent / 100).copied().unwrap_or_default().as_secs_f64() * 1e3
    }

    pub(crate) fn median(&self) -> Duration {
        self.0.get(self.0.len() / 2).copied().unwrap_or_default()
    }

    /// Each time less another.
    pub(crate) fn less(self, other: Duration) -> Self {
        Times(self.0.into_iter().map(|time| time.saturating_sub(other)).collect())
    }
}

/// Tells figures as they are made.
pub(crate) struct Figures {
    json: Option<Vec<Value>>,
}

impl Figures {
    pub(crate) fn new(json: bool) -> Self {
        Figures { json: json.then(Vec::new) }
    }

    /// Tells how long something took, and what it is compared with.
    pub(crate) fn times(
        &mut self,
        what: &str,
        times: &Times,
        floor: Option<(&str, &Times)>,
    ) -> Result<(), Failure> {
        let line = |times: &Times| {
            format!("n {:<4} median {:7.2} ms  p95 {:7.2} ms", times.0.len(), times.ms(50), times.ms(95))
        };
        let value = |what: &str, times: &Times| json!({"what": what, "n": times.0.len(), "median_ms": times.ms(50), "p95_ms": times.ms(95)});
        match &mut self.json {
            Some(all) => {
                let mut figure = value(what, times);
                figure["floor"] = floor.map_or(Value::Null, |(name, times)| value(name, times));
                all.push(figure);
            }
            None => {
                writeln!(io::stdout(), "{what:<44} {}", line(times))?;
                if let Some((name, floor)) = floor {
                    let ratio = times.ms(50) / floor.ms(50);
                    writeln!(
                        io::stdout(),
                        "{:<44} {}  {ratio:.2} times",
                        format!("  beside {name}"),
                        line(floor)
                    )?;
                }
            }
        }
        Ok(())
    }

    /// Tells one number.
    pub(crate) fn number(&mut self, what: &str, value: f64, unit: &str) -> Result<(), Failure> {
        match &mut self.json {
            Some(all) => all.push(json!({"what": what, "value": value, "unit": unit})),
            None => writeln!(io::stdout(), "{what:<44} {value:.1} {unit}")?,
        }
        Ok(())
    }

    /// Reports a number with its baseline, and their ratio.
    pub(crate) fn ratio(
        &mut self,
        what: &str,
        value: f64,
        unit: &str,
        (name, floor): (&str, f64),
    ) -> Result<(), Failure> {
        match &mut self.json {
            Some(all) => {
                let floor = json!({"what": name, "value": floor, "unit": unit});
                all.push(json!({"what": what, "value": value, "unit": unit, "floor": floor}));
            }
            None => {
                let (beside, ratio) = (format!("  beside {name}"), value / floor);
                writeln!(io::stdout(), "{what:<44} {value:.1} {unit}")?;
                writeln!(io::stdout(), "{beside:<44} {floor:.1} {unit}  {ratio:.2} times")?;
            }
        }
        Ok(())
    }

    pub(crate) fn end(self) -> Result<(), Failure> {
        if let Some(all) = self.json {
            writeln!(io::stdout(), "{}", serde_json::to_string_pretty(&all)?)?;
        }
        Ok(())
    }
}
