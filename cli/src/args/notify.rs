//! Arguments of `gnt-cluster notify`.

use std::ffi::OsString;

use clap::{Args, Subcommand};

use super::{ListFlags, common::ReasonFlag};

#[derive(Debug, Subcommand)]
pub(crate) enum NotifyVerb {
    /// Add a target; it gets the events from now on
    #[command(after_help = "Examples:
  gnt-cluster notify add mail ops --server smtp.example.org \\
      --from vm@example.org --to ops@example.org
  gnt-cluster notify add webhook chat --format slack --url-file slack-url
  gnt-cluster notify add webhook tickets --url https://example.org/in \\
      --secret-file key
  gnt-cluster notify add heartbeat alive --url-file ping-url")]
    Add {
        /// Its kind
        #[arg(value_parser = ["mail", "webhook", "heartbeat"], ignore_case = true)]
        kind: String,
        #[command(flatten)]
        target: Box<TargetFlags>,
    },
    /// Change a target, and keep its undelivered events; an empty value restores the default
    Modify(Box<TargetFlags>),
    /// List the targets and the state of their delivery
    List(Box<ListFlags>),
    /// Send a test message
    Test {
        /// The target's name
        name: String,
        /// Give it the size of an alarm for a dead node with 200 guests
        #[arg(long)]
        large: bool,
        #[command(flatten)]
        reason: ReasonFlag,
    },
    /// Remove a target
    Remove {
        /// The target's name
        name: String,
        #[command(flatten)]
        reason: ReasonFlag,
    },
}

#[derive(Debug, Args)]
pub(crate) struct TargetFlags {
    /// The target's name
    pub(crate) name: String,
    /// The lowest severity that it gets: warning or error [default: warning]
    #[arg(long)]
    pub(crate) severity: Option<String>,
    /// Only what members of these projects may see [default: everything]
    #[arg(long, alias = "project", value_name = "PROJECT,...")]
    pub(crate) projects: Option<String>,
    /// Remind of errors that stay open, at this interval [default: never]
    #[arg(long, value_name = "TIME")]
    pub(crate) repeat: Option<String>,
    /// Trust only the CAs or server certificates in this PEM file [default: the system's]
    #[arg(long, value_name = "FILE")]
    pub(crate) ca_file: Option<OsString>,
    #[command(flatten)]
    pub(crate) reason: ReasonFlag,
    /// The SMTP server
    #[arg(long, value_name = "HOST[:PORT]", help_heading = "Mail")]
    pub(crate) server: Option<String>,
    /// The encryption: starttls, implicit or none [default: starttls]
    #[arg(long, value_name = "MODE", help_heading = "Mail")]
    pub(crate) tls: Option<String>,
    /// The sender
    #[arg(long, value_name = "ADDRESS", help_heading = "Mail")]
    pub(crate) from: Option<String>,
    /// The recipients
    #[arg(long, value_name = "ADDRESS,...", help_heading = "Mail")]
    pub(crate) to: Vec<String>,
    /// The user name at the server
    #[arg(long, help_heading = "Mail")]
    pub(crate) user: Option<String>,
    /// A file with its password, or - for standard input
    #[arg(long, value_name = "FILE", help_heading = "Mail")]
    pub(crate) password_file: Option<OsString>,
    /// The name for EHLO [default: the master's full name, or its address]
    #[arg(long, value_name = "HOST", help_heading = "Mail")]
    pub(crate) helo: Option<String>,
    /// The URL
    #[arg(long, help_heading = "Webhook and heartbeat")]
    pub(crate) url: Option<String>,
    /// A file with the URL, if that contains a token
    #[arg(long, value_name = "FILE", conflicts_with = "url", help_heading = "Webhook and heartbeat")]
    pub(crate) url_file: Option<OsString>,
    /// The body of a webhook: json, slack, mattermost, teams, discord, ntfy or gotify [default: json]
    #[arg(long, help_heading = "Webhook and heartbeat")]
    pub(crate) format: Option<String>,
    /// A file with further headers, one 'Name: value' on each line
    #[arg(long, value_name = "FILE", help_heading = "Webhook and heartbeat")]
    pub(crate) header_file: Option<OsString>,
    /// A file with the secret that signs a webhook, of at least 16 bytes
    #[arg(long, value_name = "FILE", help_heading = "Webhook and heartbeat")]
    pub(crate) secret_file: Option<OsString>,
    /// The time between heartbeats [default: 1m]
    #[arg(long, value_name = "TIME", help_heading = "Webhook and heartbeat")]
    pub(crate) interval: Option<String>,
}
