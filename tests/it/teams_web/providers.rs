//! The manual's line for each identity provider, against replies in that provider's shape. `providers.json` has them with
//! their sources. `gitea` and `single_sign_on` use real providers.

use std::{
    fs,
    io::{BufRead, BufReader},
    path::PathBuf,
    process::{Command, Stdio},
};

use serde_json::{Value, json};

use super::http::{Client, Reply};
use crate::{
    harness::{
        cluster::{Cluster, wait_for},
        python::{python, tests_dir},
        servers::Process,
    },
    web::{Web, serve},
};

/// Returns the path of a provider's issuer and its flags, from the table in the manual.
pub(super) fn manual_line(provider: &str) -> (String, String) {
    let page = include_str!("../../../docs/access/single-sign-on.md");
    let row = page.lines().find(|line| line.starts_with(&format!("| {provider} |"))).expect(provider);
    let code = Vec::from_iter(row.split('`').skip(1).step_by(2));
    let issuer = code[0].strip_prefix("https://").unwrap();
    (issuer[issuer.find('/').unwrap_or(issuer.len())..].to_owned(), code[1].replace('\'', ""))
}

struct Lab {
    web: Web,
    origin: String,
    replies: PathBuf,
    _provider: Process,
    cluster: Cluster,
}

impl Lab {
    fn start() -> Self {
        let cluster = Cluster::up(1);
        let (web, replies) = (serve(&cluster, ""), cluster.dir().join("replies.json"));
        let mut command = Command::new(python());
        command.arg(tests_dir().join("python/identity_provider.py")).arg(&replies);
        let mut provider = Process(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
        let origin = BufReader::new(provider.0.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        Lab { web, origin, replies, _provider: provider, cluster }
    }

    /// Configures the provider, and logs in with these replies.
    fn log_in(&self, path: &str, flags: &str, replies: &Value) -> Reply {
        self.cluster
            .ok(&format!("cluster oidc set --issuer {}{path} --client-id muster {flags}", self.origin));
        self.log_in_again(path, replies)
    }

    /// Leaves the settings alone, whose change ends all sessions.
    fn log_in_again(&self, path: &str, replies: &Value) -> Reply {
        let mut replies = replies.clone();
        replies["issuer"] = json!(format!("{}{path}", self.origin));
        fs::write(&self.replies, replies.to_string()).unwrap();
        let begun = Client::default().get(&self.web, "/console/sso").is(303);
        let query = begun.between("authorization?", "\r\n");
        let parameter = |name| query.split('&').find_map(|it| it.strip_prefix(name)).unwrap();
        if let Some(known) = replies["scopes"].as_str() {
            assert!(
                parameter("scope=").split('+').all(|scope| known.split(' ').any(|it| it == scope)),
                "{query}"
            );
        }
        replies["id_token"]["nonce"] = json!(parameter("nonce="));
        fs::write(&self.replies, replies.to_string()).unwrap();
        let browser = Client::default().with("Cookie", begun.between("set-cookie: ", ";"));
        browser.get(&self.web, &format!("/console/sso/callback?code=the-code&state={}", parameter("state=")))
    }

    #[track_caller]
    fn console(&self, login: Reply) -> Reply {
        let browser = Client::default().with("Cookie", login.is(303).between("set-cookie: ", ";"));
        browser.get(&self.web, "/console").is(200)
    }
}

#[test]
fn each_providers_line_in_the_manual_logs_its_user_in_by_a_group() {
    let lab = Lab::start();
    let cases: Vec<Value> = serde_json::from_str(include_str!("providers.json")).unwrap();
    assert_eq!(cases.len(), 9);
    for case in &cases {
        let [provider, user, group] = ["provider", "user", "group"].map(|key| case[key].as_str().unwrap());
        let (path, flags) = manual_line(provider);
        lab.log_in(&path, &flags, case)
            .has("has no role")
            .has(group.trim_start_matches('/'))
            .lacks("session_");
        lab.cluster.ok(&format!("grant add --group oidc:{group} --role reader"));
        lab.console(lab.log_in(&path, &flags, case)).has(user);
        lab.cluster.ok(&format!("grant remove --group oidc:{group}"));
    }
}

#[test]
fn the_removal_of_a_user_ends_the_sessions_of_single_sign_on() {
    let lab = Lab::start();
    lab.cluster.ok(&format!("cluster oidc set --issuer {} --client-id muster --name-claim sub", lab.origin));
    lab.cluster.ok("grant add --group oidc:staff --role reader");
    lab.cluster.ok("grant add --user oidc:bob --role admin");
    lab.cluster.ok("user add ann --no-password");
    let session = |name: &str| {
        let replies = json!({ "id_token": { "sub": name, "groups": ["staff"] } });
        let login = lab.log_in_again("", &replies).is(303);
        Client::default().with("Cookie", login.between("set-cookie: ", ";"))
    };
    let [ann, bob, cleo, dana] = ["ann", "bob", "cleo", "dana"].map(session);
    for (name, browser) in [("ann", ann), ("oidc:bob", bob), ("oidc:cleo", cleo)] {
        browser.get(&lab.web, "/console").is(200);
        lab.cluster.ok(&format!("user remove -f {name}"));
        wait_for("the session has ended", || browser.get(&lab.web, "/console").status != 200);
    }
    dana.get(&lab.web, "/console").is(200);
    lab.cluster.ok("grant list").does_not_say("bob");
    lab.cluster.gnt("user remove -f local:root").exits(1);
}

#[test]
fn a_check_is_relaxed_only_by_its_setting() {
    let lab = Lab::start();
    lab.cluster.ok("grant add --user oidc:ann@example.org --role reader");
    let ann = |more: Value| {
        let mut claims = json!({ "sub": "1", "email": "ann@example.org", "email_verified": true });
        claims.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        json!({ "id_token": claims })
    };
    let mut no_user_info = ann(json!({}));
    no_user_info["userinfo"] = json!(401);
    for (replies, refusal, setting) in [
        (ann(json!({ "email_verified": null })), "has not verified", "--trust-email"),
        (ann(json!({ "email": "Ann@Example.org" })), "has no role", "--lowercase-names"),
        (
            ann(json!({ "aud": ["muster", "wiki"], "azp": "muster" })),
            "not a trusted audience",
            "--other-audiences wiki",
        ),
        (no_user_info, "401", "--no-userinfo"),
    ] {
        lab.log_in("", "--name-claim email", &replies).has(refusal).lacks("session_");
        lab.console(lab.log_in("", &format!("--name-claim email {setting}"), &replies));
    }
    let for_another = ann(json!({ "aud": ["muster", "wiki"], "azp": "wiki" }));
    lab.log_in("", "--name-claim email --other-audiences *", &for_another).is(401).has("audience");
    lab.log_in("", "--name-claim email --require-groups", &ann(json!({})))
        .is(401)
        .has("sent no claim groups");
    let many = Vec::from_iter((0..300).map(|it| format!("group {it}")).chain(["blank ".to_owned()]));
    lab.console(lab.log_in("", "--name-claim email", &ann(json!({ "groups": many }))));
}

#[test]
fn withheld_groups_fail_the_login_and_an_admin_sees_the_claims() {
    let lab = Lab::start();
    lab.cluster.ok("grant add --user oidc:ann --role operator");
    for replies in [
        json!({ "id_token": { "sub": "ann", "_claim_names": { "groups": "src1" }, "department": "sales" } }),
        json!({ "id_token": { "sub": "ann", "hasgroups": true } }),
        json!({
            "id_token": { "sub": "ann" }, "tokens": { "scope": "openid" },
            "discovery": { "scopes_supported": ["openid", "groups"] },
        }),
    ] {
        lab.log_in("", "--scopes groups", &replies).is(401).has("withheld").lacks("session_").lacks("sales");
    }
    let replies =
        json!({ "id_token": { "sub": "bob", "department": "sales" }, "userinfo": { "groups": ["/dev"] } });
    lab.log_in("", "", &replies).has("has no role");
    let shown = lab.cluster.ok("cluster oidc test");
    shown
        .says(&["reaches the provider", "department: \"sales\"", "groups: [\"/dev\"]"])
        .does_not_say("the-access-token");

    let down = format!("cluster oidc set --issuer {}/wrong --client-id muster", lab.origin);
    lab.cluster.ok(&down).says(&["warning", "404"]);
    lab.cluster.gnt("cluster oidc test").exits(1).says(&["404"]);
}
