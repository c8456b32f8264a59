//! Implementation of `gnt-cluster notify`.

use muster_client::{Master, answer};
use muster_proto::v1::{ListTargetsRequest, SetTargetRequest, TargetRequest};

use super::flag_files;
use crate::{
    args::notify::{NotifyVerb, TargetFlags},
    exit::Failure,
    output::{
        fields::select,
        health::{TARGET_DEFAULT, TARGET_FIELDS},
        print,
    },
};

pub(super) async fn run(master: &Master, verb: NotifyVerb) -> Result<(), Failure> {
    let mut targets = master.notifications();
    print(&match verb {
        NotifyVerb::Add { kind, target } => {
            let name = answer(targets.set_target(request(kind, *target)?)).await?.name;
            format!("Added target {name}; to try it: gnt-cluster notify test {name}")
        }
        NotifyVerb::Modify(target) => {
            let request = request(String::new(), *target)?;
            if request.settings.is_empty() {
                return Err(Failure::Usage("nothing to change: give at least one setting".to_owned()));
            }
            format!("Modified target {}", answer(targets.set_target(request)).await?.name)
        }
        NotifyVerb::List(flags) => {
            let selection = select(TARGET_FIELDS, TARGET_DEFAULT, &flags)?;
            selection.render(&answer(targets.list_targets(ListTargetsRequest {})).await?.targets)?
        }
        NotifyVerb::Test { name, large, reason } => {
            let request = TargetRequest { name, large, reason: reason.text() };
            let name = answer(targets.test_target(request)).await?.name;
            format!("Target {name} accepted a test message")
        }
        NotifyVerb::Remove { name, reason } => {
            let request = TargetRequest { name, large: false, reason: reason.text() };
            format!("Removed target {}", answer(targets.remove_target(request)).await?.name)
        }
    })
}

fn request(kind: String, flags: TargetFlags) -> Result<SetTargetRequest, Failure> {
    let mut settings = vec![
        ("severity", flags.severity),
        ("projects", flags.projects),
        ("server", flags.server),
        ("tls", flags.tls),
        ("from", flags.from),
        ("to", (!flags.to.is_empty()).then(|| flags.to.join(","))),
        ("user", flags.user),
        ("url", flags.url),
        ("interval", flags.interval),
        ("repeat", flags.repeat),
        ("helo", flags.helo),
        ("format", flags.format),
    ];
    let files: [(_, _, _, flag_files::Reader); 5] = [
        ("ca", "--ca-file", flags.ca_file, flag_files::certificates),
        ("password", "--password-file", flags.password_file, flag_files::secret),
        ("url", "--url-file", flags.url_file, flag_files::lines),
        ("secret", "--secret-file", flags.secret_file, flag_files::secret),
        ("headers", "--header-file", flags.header_file, flag_files::lines),
    ];
    for (name, flag, path, read) in files {
        let Some(path) = path else { continue };
        settings.push((name, Some(if path.is_empty() { String::new() } else { read(flag, path.as_ref())? })));
    }
    let settings = settings.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
    Ok(SetTargetRequest { name: flags.name, kind, settings: settings.collect(), reason: flags.reason.text() })
}
