//! Implementation of `gnt-cluster notify`.

use muster_client::{Master, answer};
use muster_proto::v1::{ListTargetsRequest, SetTargetRequest, TargetRequest};

use super::oidc::read;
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
        NotifyVerb::Test { name } => {
            format!(
                "Target {} accepted a test message",
                answer(targets.test_target(TargetRequest { name })).await?.name
            )
        }
        NotifyVerb::Remove { name } => {
            format!("Removed target {}", answer(targets.remove_target(TargetRequest { name })).await?.name)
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
    ];
    let files = [
        ("ca", flags.ca_file),
        ("password", flags.password_file),
        ("url", flags.url_file),
        ("secret", flags.secret_file),
    ];
    for (name, path) in files {
        let Some(path) = path else { continue };
        let text =
            if path.is_empty() { String::new() } else { read(&format!("--{name}-file"), path.as_ref())? };
        settings.push((name, Some(text)));
    }
    let settings = settings.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
    Ok(SetTargetRequest { name: flags.name, kind, settings: settings.collect() })
}
