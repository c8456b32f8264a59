//! The verdict on an instance of Ganeti, with its reasons.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{
    devices::DeviceName,
    tags::{Tag, Tags},
    text,
};

/// The best way in which an instance can be imported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    Live,
    Reboot,
    Refused,
}

/// An obstacle to an import, or something that it does not carry over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reason {
    /// The best verdict that it allows. With [`Verdict::Live`], it is only a note.
    pub allows: Verdict,
    pub reason: String,
    pub remedy: String,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.reason, self.remedy)
    }
}

/// The reasons found for one instance, or for the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assessment(pub Vec<Reason>);

impl Assessment {
    pub fn verdict(&self) -> Verdict {
        self.0.iter().map(|it| it.allows).max().unwrap_or(Verdict::Live)
    }

    /// Joins the reasons that rule out a verdict, if there are any.
    pub fn against(&self, wanted: Verdict) -> Option<String> {
        let reasons = Vec::from_iter(self.0.iter().filter(|it| it.allows > wanted).map(Reason::to_string));
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }

    pub(crate) fn add(&mut self, allows: Verdict, reason: impl AsRef<str>, remedy: impl AsRef<str>) {
        let new = Reason {
            allows,
            reason: text::visible_line(reason.as_ref()),
            remedy: text::visible_line(remedy.as_ref()),
        };
        if self.0.iter().all(|known| (known.allows, &known.reason) != (allows, &new.reason)) {
            self.0.push(new);
        }
    }

    pub(super) fn note(&mut self, reason: impl AsRef<str>, remedy: impl AsRef<str>) {
        self.add(Verdict::Live, reason, remedy);
    }

    pub(super) fn reboot(&mut self, reason: impl AsRef<str>, remedy: impl AsRef<str>) {
        self.add(Verdict::Reboot, reason, remedy);
    }

    pub(super) fn refuse(&mut self, reason: impl AsRef<str>, remedy: impl AsRef<str>) {
        self.add(Verdict::Refused, reason, remedy);
    }

    /// Parses tags, and notes those that Muster does not accept.
    pub(super) fn tags(&mut self, texts: &[String]) -> Tags {
        let parse = |text: &String| {
            Tag::parse(text)
                .map_err(|why| self.note(format!("not imported: {why}"), "add another tag afterwards"))
                .ok()
        };
        texts.iter().filter_map(parse).collect()
    }

    /// Parses the name of a disk or NIC, and notes one that Muster does not accept.
    pub(super) fn device_name(&mut self, text: Option<&str>) -> Option<DeviceName> {
        let parsed = DeviceName::try_from(text?.to_owned());
        parsed
            .map_err(|why| {
                self.note(
                    format!("not imported: {why}"),
                    "name the device afterwards with gnt instance modify",
                )
            })
            .ok()
    }
}
