//! Logins in Chromium through npm's `oidc-provider`, which `tests/js/prepare.sh` installs.

use std::{
    fs,
    io::{BufRead, BufReader},
    process::{Command, Stdio},
};

use serde_json::json;

use super::{http::Client, two_teams};
use crate::{
    harness::{cluster::Cluster, python::tests_dir, servers::Process},
    web::{Web, browser::Browser, serve},
};

const BUTTON: &str = "Log in with single sign-on";

/// Starts a provider with the console's certificate, and configures it once that certificate was refused without a CA.
fn start_provider(cluster: &Cluster, web: &Web) -> Process {
    let mut node = Command::new("node");
    node.arg(tests_dir().join("js/identity_provider.js")).arg(&web.directory);
    node.arg(format!("https://{}/console/sso/callback", web.address)).stdout(Stdio::piped());
    let mut provider = Process(node.spawn().unwrap());
    let mut lines = BufReader::new(provider.0.stdout.as_mut().unwrap()).lines().map_while(Result::ok);
    let issuer = lines.find(|line| line.starts_with("https:")).expect("deploy/prepare.sh tests has run");
    fs::write(web.directory.join("secret"), "client-secret\n").unwrap();
    let directory = web.directory.display();
    let set = format!(
        "cluster oidc set --issuer {issuer} --client-id muster --client-secret-file {directory}/secret --scopes groups"
    );
    cluster.ok(&set);
    Client::default().get(web, "/console/sso").is(503).has("certificate");
    cluster.ok(&format!("{set} --ca-file {directory}/cert.pem"));
    provider
}

#[test]
fn a_user_of_the_provider_works_in_one_project_and_forged_tokens_are_refused() {
    let cluster = two_teams();
    cluster.ok("grant add --group oidc:painters --project redteam --role operator");
    let web = serve(&cluster, "");
    let provider = start_provider(&cluster, &web);
    let Some(browser) = Browser::open(&format!("https://{}/console/instances", web.address)) else { return };
    browser.press(BUTTON);
    browser.enter("account", "ann.painters");
    browser.press("Sign in");
    browser.see(&["ann.painters (operator in redteam)", "redvm"]);
    assert!(!browser.text().contains("blue"));
    browser.press("Overview");
    browser.see(&["Project redteam", "1 of 5"]);
    assert!(!browser.text().contains("blue"));
    browser.press("Create instance");
    browser.confirm(&[("name", "easel"), ("os", "none"), ("disk", "8M")]);
    browser.visit("instances/easel");
    browser.see(&["oidc:ann.painters"]);
    assert_eq!(cluster.instance("easel").project, "redteam");
    browser.press("Overview");
    browser.see(&["2 of 5"]);
    browser.press("Log out");

    for (claims, outcome) in [
        (json!({ "iss": "https://other.example.org" }), "Invalid issuer"),
        (json!({ "aud": "other" }), "Invalid audiences"),
        (json!({ "nonce": "other" }), "Invalid nonce"),
        (json!({ "exp": 1 }), "Expired"),
        (json!({ "foreignKey": true }), "Signature verification failed"),
        // A valid token, whose name is that of a stored user.
        (json!({ "sub": "blueuser", "groups": [] }), "oidc:blueuser"),
    ] {
        fs::write(web.directory.join("forged"), claims.to_string()).unwrap();
        browser.press(BUTTON);
        browser.see(&[outcome, "Username"]);
    }
    callbacks_need_the_state_and_a_code(&web);

    drop(provider);
    browser.press(BUTTON);
    browser.see(&["cannot use the identity provider"]);
    browser.log_in("reduser");
    Client::logged_in(&web, "writer").get(&web, "/console").is(200);
}

fn callbacks_need_the_state_and_a_code(web: &Web) {
    let begun = Client::default().get(web, "/console/sso").is(303).has("code_challenge_method=S256");
    let (own, state) =
        (Client::default().with("Cookie", begun.between("set-cookie: ", ";")), begun.between("state=", "&"));
    for (client, state, why) in [
        (&own, "other", "another browser"),
        (&Client::default(), state, "another browser"),
        (&Client::default(), "", "another browser"),
        (&own, state, "invalid_grant"),
    ] {
        client
            .get(web, &format!("/console/sso/callback?code=x&state={state}"))
            .is(401)
            .has(why)
            .lacks("session_");
    }
}
