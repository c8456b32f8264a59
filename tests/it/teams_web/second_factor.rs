//! Logins with a second factor. Python computes the codes by RFC 6238, as an authenticator would.

use std::process::Command;

use base64::{Engine, prelude::BASE64_STANDARD};

use super::{
    add_token, add_user,
    http::{Client, Reply},
};
use crate::{
    harness::cluster::{Cluster, run},
    web::{Web, browser::Browser, serve, serve_as},
};

/// Returns the code of the period that is `ahead` periods from now.
fn code(key: &str, ahead: u32) -> String {
    run(code_command(key, ahead)).exits(0).stdout.trim().to_owned()
}

pub(crate) fn code_command(key: &str, ahead: u32) -> Command {
    let program = "import base64, hmac, sys, time
key = base64.b32decode(sys.argv[1] + '=' * (-len(sys.argv[1]) % 8))
mac = hmac.digest(key, (int(time.time()) // 30 + int(sys.argv[2])).to_bytes(8, 'big'), 'sha1')
print('%06d' % (int.from_bytes(mac[mac[-1] & 15:][:4], 'big') % 2**31 % 10**6))";
    let mut python = Command::new("python3");
    python.args(["-c", program, key, &ahead.to_string()]);
    python
}

fn challenge(web: &Web) -> Reply {
    Client::default().post(web, "/console/login", "name=ann&password=ann").is(200).lacks("set-cookie")
}

fn answer(web: &Web, challenge: &Reply, code: &str) -> Reply {
    let ticket = challenge.between("name=\"ticket\" value=\"", "\"");
    Client::default().post(web, "/console/login", &format!("ticket={ticket}&code={code}"))
}

#[test]
fn a_required_factor_is_set_up_and_a_password_alone_opens_nothing() {
    let cluster = Cluster::up(1);
    add_user(&cluster, "ann", "--role reader");
    let (web, token) = (serve(&cluster, ""), add_token(&cluster, "ann ci"));
    let basic =
        Client::default().with("Authorization", &format!("Basic {}", BASE64_STANDARD.encode("ann:ann")));
    basic.get(&web, "/2/instances").is(200);
    cluster.ok("user policy --second-factor required");
    assert!([401, 403].contains(&basic.get(&web, "/2/instances").status));
    Client::default().with_token(&token).get(&web, "/2/instances").is(200);

    let first = challenge(&web).has("<svg");
    let key = first.between("id=\"key\">", "<");
    answer(&web, &first, "12345x").is(401).lacks("set-cookie");
    let used = code(key, 0);
    let enrolled = answer(&web, &first, &used).is(200);
    let session = Client::default().with("Cookie", enrolled.between("set-cookie: ", ";"));
    session.get(&web, "/console/access").is(200).has("set up");
    let recovery = enrolled.between("id=\"codes\">", "\n");
    answer(&web, &challenge(&web).lacks(key), &used).is(401);
    answer(&web, &challenge(&web), &code(key, 1)).is(303);
    answer(&web, &challenge(&web), recovery).is(303);
    answer(&web, &challenge(&web), recovery).is(401);
    // The password alone cannot replace the factor.
    Client::default().post(&web, "/console/login", "name=ann&password=ann&enrols=yes").lacks("<svg");

    cluster.ok("user policy --second-factor optional");
    assert!([401, 403].contains(&basic.get(&web, "/2/instances").status));
    cluster.ok("user modify ann --reset-second-factor");
    assert!(session.get(&web, "/console").asks_for_login());
    Client::logged_in(&web, "ann");
}

#[test]
fn a_new_master_requires_the_factor_and_refuses_used_codes() {
    let cluster = Cluster::with(&["--nodes", "2", "--masters", "2"]);
    add_user(&cluster, "ann", "--role reader");
    cluster.ok("user policy --second-factor required");
    let old = serve(&cluster, "");
    let first = challenge(&old);
    let key = first.between("id=\"key\">", "<");
    let used = code(key, 0);
    let enrolled = answer(&old, &first, &used).is(200);
    let recovery = enrolled.between("id=\"codes\">", "\n");
    answer(&old, &challenge(&old), recovery).is(303);

    cluster.gnt_at(2, "cluster master-failover -f").exits(0);
    let socket = cluster.node_dir(2).join("run/master.sock");
    let new = serve_as(&cluster, "new", &socket.display().to_string(), "");
    answer(&new, &challenge(&new).lacks("<svg"), &used).is(401);
    answer(&new, &challenge(&new), recovery).is(401);
    answer(&new, &challenge(&new), &code(key, 1)).is(303);
}

#[test]
fn a_user_sets_up_a_factor_in_the_browser() {
    let cluster = Cluster::up(1);
    add_user(&cluster, "ann", "--role reader");
    let web = serve(&cluster, "");
    let Some(browser) = Browser::logged_in(&web, "ann") else { return };
    browser.visit("access");
    browser.press("Set up second factor");
    browser.see(&["Continue"]);
    browser.fits("second-factor-login");
    browser.enter("name", "ann");
    browser.enter("password", "ann");
    browser.press("Continue");
    browser.see(&["Scan this"]);
    browser.fits("second-factor");
    browser.enter(
        "code",
        &code(browser.run("return document.getElementById('key').innerText").as_str().unwrap(), 0),
    );
    browser.press("Continue");
    browser.see(&["Recovery codes"]);
    browser.fits("recovery-codes");
    browser.press("Continue");
    browser.see(&["Your account", "set up"]);
}
