//! Sessions and tokens: valid on every gateway, limited by its certificate, and ended by revocation.

use serde_json::json;

use super::{add_token, add_user, http::Client, two_teams};
use crate::{
    harness::{
        cluster::{Cluster, wait_for},
        guests,
    },
    web::{ask, job_of, serve, serve_as},
};

#[test]
fn gateways_share_sessions_within_the_role_of_their_certificates() {
    let cluster = Cluster::up(1);
    add_user(&cluster, "boss", "--role admin");
    cluster.ok(&format!(
        "cluster client-cert sign --gateway --role operator --out {} edge",
        cluster.dir().display()
    ));
    let [cert, key, ca] = ["edge.pem", "edge.key", "ca.pem"].map(|file| cluster.dir().join(file));
    let config =
        format!("master = \"{}:1810\"\ncert = {cert:?}\nkey = {key:?}\nca = {ca:?}", cluster.address(1));
    let (local, edge) = (serve(&cluster, ""), serve_as(&cluster, "edge", "", &config));
    std::fs::remove_file(local.directory.join("users")).unwrap();

    let boss = Client::logged_in(&local, "boss").with_token(&add_token(&cluster, "boss api"));
    boss.get(&local, "/console/audit").is(200).has("(admin)");
    boss.get(&edge, "/console").is(200).has("(operator)");
    for (web, form_status, api_status) in [(&edge, 403, 403), (&local, 303, 200)] {
        boss.post(web, "/console/new-project", "name=x").is(form_status);
        boss.send(web, "PUT", "/2/modify", r#"{"beparams": {"vcpus": 2}}"#).is(api_status);
    }

    cluster.devcluster(&["kill", "master"]).exits(0);
    Client::logged_in(&edge, "writer");
    cluster.devcluster(&["start", "master"]).exits(0);
    boss.get(&local, "/console/projects").is(200);
    boss.post(&edge, "/console/logout", "").is(303);
    assert!(boss.get(&local, "/console").asks_for_login());
    boss.get(&local, "/console/login").is(200);
}

#[test]
fn the_remote_api_takes_tokens_and_the_passwords_of_stored_users() {
    let cluster = two_teams();
    let web = serve(&cluster, "open_reads = true");
    let token = add_token(&cluster, "reduser ci --role reader");
    let status = |login: &str| ask(&web, 1, &[json!(["GET", "/2/instances/redvm", login, ""])])[0].0;
    let logins =
        [&format!("any:{token}"), "reduser:reduser", "reduser:reduser", "reduser:wrong", "blueuser:blueuser"];
    assert_eq!(logins.map(status), [200, 200, 200, 401, 404]);
    cluster.ok("user logout reduser").says(&["1 session"]);
    assert_eq!(status("reduser:reduser"), 200);
    Client::default().get(&web, "/metrics").is(401).has("open_reads");

    let ci = Client::default().with_token(&token);
    ci.get(&web, "/2/instances/redvm").has(r#""project":"redteam""#);
    ci.get(&web, "/metrics").has("guest=\"redvm\"").lacks("muster_node_");
    ci.send(&web, "PUT", "/2/instances/redvm/shutdown", "").is(403);
    let as_cookie = Client::default().with("Cookie", &format!("__Host-muster={token}"));
    assert!(as_cookie.get(&web, "/console").asks_for_login());
    cluster.ok("token remove reduser ci");
    ci.get(&web, "/version").is(401);

    let new = json!({ "name": "new", "os": "none", "disk_template": "diskless", "nics": [{}] }).to_string();
    job_of(&cluster, &ask(&web, 1, &[json!(["POST", "/2/instances", "reduser:reduser", new])])[0]);
    assert_eq!(cluster.instance("new").project, "redteam");
    cluster.ok("user remove -f reduser");
    assert_eq!(status("reduser:reduser"), 401);
}

#[test]
fn users_of_the_file_are_audited_and_cannot_pass_for_stored_users() {
    let cluster = Cluster::up(1);
    add_user(&cluster, "reader", "--role admin");
    let web = serve(&cluster, "");
    let namesake = Client::logged_in(&web, "reader");
    namesake.get(&web, "/console/audit").is(401).has("role=\"alert\"");
    namesake.get(&web, "/console/login").is(200);
    Client::default().post(&web, "/console/login", "name=writer&password=mistyped").is(401);
    Client::logged_in(&web, "writer").post(&web, "/console/logout", "").is(303);
    let admin = Client::logged_in(&web, "admin");
    for search in ["action=login&result=refused", "action=login&result=success", "action=logout"] {
        let found = || admin.get(&web, &format!("/console/audit?q=writer&{search}")).lacks("mistyped");
        wait_for(search, || found().text.contains("127.0.0.1"));
    }
}

#[test]
fn revocation_ends_live_pages_screens_and_consoles() {
    let cluster = guests::cluster(1);
    cluster.ok("project add redteam");
    cluster.ok("instance add -t diskless -m 64M -n node1 -o none --project redteam redvm");
    let web = serve(&cluster, "");
    let grant = "--project redteam --role operator";
    let [ann, bob] = ["ann", "bob"].map(|user| {
        add_user(&cluster, user, grant);
        Client::logged_in(&web, user)
    });
    let open = |client: &Client, path: &str, first: &str| {
        let mut stream = client.get(&web, &format!("/console/{path}"));
        stream.read_until(first);
        stream
    };
    let mut streams = vec![open(&ann, "live?page=/console/instances/redvm/terminal", "\"screen\"")];
    for client in [&ann, &bob] {
        streams.push(open(client, "live?page=/console/instances", "redvm"));
        streams.push(open(client, "instances/redvm/screen/socket", "RFB"));
    }
    cluster.ok("user logout ann");
    cluster.ok("grant remove --user bob --project redteam");
    streams.iter_mut().for_each(|stream| stream.read_to_end());
    assert!(ann.post(&web, "/console/instances/redvm/terminal", "line=x").asks_for_login());
    bob.get(&web, "/console").is(200).has("No access yet").has("Log out");
}
