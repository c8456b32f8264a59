//! Every route of `muster-web --list-routes`, tried by each kind of user against the rules in `routes.txt`.

use std::{collections::BTreeSet, process::Command};

use super::{
    add_token, add_user,
    http::{Client, Reply},
    two_teams,
};
use crate::{
    firewall::quoted,
    harness::cluster::{Cluster, devcluster_program, run},
    web::{Web, serve, viewers::serve_with_viewers},
};

/// The admin comes first, and fills the caches.
const USERS: [&str; 5] = ["boss", "nobody", "auditor", "blueuser", "reduser"];
/// After a team's colour, these are the names of its objects.
const MARKERS: [&str; 8] = ["team", "user", "vm", "net", "tag", "snap", "reason", "token"];

/// A request, and the name of the users who may send it.
struct Rule {
    method: &'static str,
    pattern: &'static str,
    audience: &'static str,
    values: &'static str,
}

fn rules() -> Vec<Rule> {
    let mut rules = Vec::new();
    for line in include_str!("routes.txt").lines().filter(|line| line.starts_with('/')) {
        let (rule, values) = line.split_once(" | ").unwrap_or((line, ""));
        let mut words = rule.split_whitespace();
        let pattern = words.next().unwrap();
        let named = words.map(|word| word.split_once('=').unwrap());
        rules.extend(named.map(|(method, audience)| Rule { method, pattern, audience, values }));
    }
    let resources =
        rules.iter().map(|rule| rule.pattern).filter(|it| !it.starts_with("/console") && *it != "/metrics");
    for pattern in BTreeSet::from_iter(resources) {
        for method in ["GET", "PUT", "POST", "DELETE"] {
            if !rules.iter().any(|rule| (rule.method, rule.pattern) == (method, pattern)) {
                rules.push(Rule { method, pattern, audience: "unimplemented", values: "" });
            }
        }
    }
    rules
}

impl Rule {
    /// Returns the path for the red team's objects.
    fn path(&self, job: u64, entry: &str) -> String {
        let names = [
            ("instances", "redvm"),
            ("backups", "redvm"),
            ("networks", "rednet"),
            ("firewall", "redteam.web"),
            ("projects", "redteam"),
            ("jobs", &job.to_string()),
            ("nodes", "node2"),
            ("groups", "default"),
            ("pools", "file"),
            ("trash", entry),
            ("disk", "0"),
            ("query", "instance"),
            ("filters", "00000000-0000-4000-8000-000000000001"),
        ];
        let path =
            self.pattern.replace("help/**", "help/nodes").replace("upload-image", "upload-image?name=x");
        let path = path
            .replace("manual/**", "manual/index.html")
            .replace("**", "xterm.css")
            .replace("*/*", "0/icon.svg");
        names
            .iter()
            .fold(path, |path, (kind, name)| path.replace(&format!("{kind}/*"), &format!("{kind}/{name}")))
    }

    fn is_met(&self, user: &str, reply: &Reply) -> bool {
        let is_allowed = match self.audience {
            "public" => return reply.status == 200 || reply.status == 303 || reply.text.contains("Username"),
            _ if user == "nobody" => return reply.asks_for_login(),
            "unimplemented" => return reply.status == 501,
            _ if user == "boss" => true,
            "users" => true,
            "project" => user != "blueuser",
            "operators" => user != "auditor",
            "owner" => user == "reduser",
            "cluster" => user == "auditor",
            "none" => false,
            other => panic!("unknown audience {other}"),
        };
        // A job for a hidden object is a conflict, as for one that does not exist. Other conflicts come after the
        // authorization: a job has ended, say, or a simulated guest has no console.
        let is_hidden = reply.status == 409
            && user == "blueuser"
            && ["there is no ", "has no export"].iter().any(|words| reply.text.contains(words));
        // An empty body is no descriptor.
        if is_allowed && (self.method, self.pattern) == ("POST", "/console/import-ova") {
            return reply.status == 400;
        }
        let statuses: &[u16] = if is_allowed { &[101, 200, 303, 409] } else { &[403, 404] };
        statuses.contains(if is_hidden { &404 } else { &reply.status }) && !reply.asks_for_login()
    }
}

/// Returns the other team's markers in a reply, apart from those that the request named.
fn leaks(user: &str, request: &str, reply: &Reply) -> Vec<String> {
    let hidden: &[&str] = match user {
        "nobody" => &["red", "blue"],
        "blueuser" => &["red"],
        "reduser" => &["blue"],
        _ => &[],
    };
    let markers = hidden.iter().flat_map(|team| MARKERS.map(|kind| format!("{team}{kind}")));
    markers.filter(|marker| reply.text.contains(marker) && !request.contains(marker)).collect()
}

/// Gives each team a snapshot, a backup, a security group and an entry in the trash.
fn add_history(cluster: &Cluster) {
    for team in ["blue", "red"] {
        quoted(cluster, &format!("firewall add {team}team.web --rule 'out any to any'")).exits(0);
        cluster.ok(&format!("instance modify --net 0:security_groups={team}team.web {team}vm"));
        cluster.ok(&format!("instance snapshot create {team}vm {team}snap0"));
        cluster.ok(&format!("instance snapshot remove -f {team}vm {team}snap0"));
        cluster.ok(&format!("instance snapshot create {team}vm {team}snap"));
        cluster.ok(&format!("backup export -n node2 --incremental --reason {team}reason {team}vm"));
    }
}

#[test]
fn every_route_has_a_rule() {
    let mut list = Command::new(devcluster_program().with_file_name("muster-web"));
    list.arg("--list-routes");
    let listed = run(list).exits(0).stdout;
    let routes = BTreeSet::from_iter(listed.lines().flat_map(|line| {
        let (method, pattern) = line.split_once(' ').unwrap();
        ["GET", "PUT", "POST", "DELETE"].map(|any| (if method == "*" { any } else { method }, pattern))
    }));
    let ruled = BTreeSet::from_iter(rules().iter().map(|rule| (rule.method, rule.pattern)));
    let odd = Vec::from_iter(routes.symmetric_difference(&ruled));
    assert!(odd.is_empty(), "routes.txt and muster-web differ in {odd:?}");
}

#[test]
fn every_route_follows_its_rule_and_shows_nothing_of_another_project() {
    let cluster = two_teams();
    add_user(&cluster, "boss", "--role admin");
    add_user(&cluster, "auditor", "--role reader");
    add_user(&cluster, "spare", "--role reader");
    add_history(&cluster);
    for command in ["cluster add-tags", "node add-tags node2", "group add-tags default"] {
        cluster.ok(&format!("{command} bluetag"));
    }
    let web = serve_with_viewers(&cluster);
    let clients = USERS.map(|user| match user {
        "nobody" => Client::default(),
        _ => Client::logged_in(&web, user)
            .with_token(&add_token(&cluster, &format!("{user} {}", user.replace("user", "token")))),
    });
    // Jobs are authorized and then denied, so each request finds the same cluster.
    cluster.script(1, "global-pre.d", "10-deny", "echo \"$GANETI_INSTANCE_NAME\"; [ $GANETI_JOB_ID = 0 ]");
    clients[4].send(&web, "PUT", "/2/instances/redvm/shutdown?reason=redreason", "").is(200);
    let job = cluster.job_end(cluster.last_job().id).id;
    let export = clients[0].get(&web, "/console/backups/redvm").between("export=", "&").to_owned();
    let instance = cluster.instance("redvm");
    let entry = cluster.ok("trash list --no-headers -o uuid redvm").stdout;
    let mut faults = Vec::new();
    for rule in rules() {
        let values = rule.values.replace("$JOB", &job.to_string()).replace("$EXPORT", &export);
        let values = values.replace("$DISK", &instance.disks[0].id).replace("$NIC", &instance.nics[0].uuid);
        let (path, body) = match rule.method {
            "GET" if rule.pattern.starts_with("/console") && !values.is_empty() => {
                (format!("{}?{values}", rule.path(job, entry.trim())), "")
            }
            _ => (rule.path(job, entry.trim()), values.as_str()),
        };
        // Held open, so that a later user could join an earlier one's live page.
        let mut streams = Vec::new();
        for (user, client) in USERS.iter().zip(&clients) {
            let reply = client.send(&web, rule.method, &path, body);
            let (request, mut leaked) = (format!("{} {path} {body}", rule.method), Vec::new());
            if rule.method == "GET" && reply.text.contains("data-live=") {
                let mut live = client.get(&web, reply.between("data-live=\"", "\"")).is(200);
                live.read_until("}\n\n\r\n");
                leaked = leaks(user, &request, &live);
                streams.push(live);
            }
            leaked.extend(leaks(user, &request, &reply));
            if !rule.is_met(user, &reply) || !leaked.is_empty() {
                let gist =
                    ["role=\"alert\">", "<h1>", "\r\n\r\n"].iter().find_map(|it| reply.text.split_once(it));
                faults.push(format!(
                    "{user}: {request}: {} {leaked:?} {:.200}",
                    reply.status,
                    gist.unwrap().1
                ));
            }
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

/// Follows all links from the overview, each of which must work, and returns their paths.
fn crawl(web: &Web, user: &str) -> BTreeSet<String> {
    let client = Client::logged_in(web, user);
    let (mut waiting, mut known) = (vec!["/console".to_owned()], BTreeSet::new());
    while let Some(path) = waiting.pop() {
        let reply = client.get(web, &path);
        assert!(reply.status == 200 && leaks(user, "", &reply).is_empty(), "{path}: {}", reply.text);
        let links = reply.text.split("href=\"").filter_map(|rest| Some(rest.split_once('"')?.0));
        let links = links.filter(|link| link.starts_with("/console")).map(|link| link.replace("&amp;", "&"));
        // A backup's files need libguestfs: `backup_files` opens those pages.
        let links = links.filter(|link| !link.contains("/files?"));
        waiting.extend(links.filter(|link| known.insert(link.split('?').next().unwrap().to_owned())));
    }
    known
}

#[test]
fn a_project_operator_has_buttons_for_that_project_and_no_dead_link() {
    let cluster = two_teams();
    add_history(&cluster);
    add_user(&cluster, "lead", "--role reader");
    cluster.ok("grant add --user lead --project redteam --role operator");
    let web = serve(&cluster, "");
    for (user, sees_cluster) in [("reduser", false), ("lead", true)] {
        let links = crawl(&web, user);
        for (path, is_linked) in [
            ("new-instance", true),
            ("instances/redvm/reboot", true),
            ("backups/redvm/restore", true),
            ("new-token", true),
            ("firewall/redteam.web/add-rules", true),
            ("firewall/blueteam.web", sees_cluster),
            ("firewall/blueteam.web/add-rules", false),
            ("nodes/node1", sees_cluster),
            ("instances/bluevm", sees_cluster),
            ("instances/bluevm/reboot", false),
            ("backups/bluevm/restore", false),
            ("instances/redvm/migrate", false),
            ("new-network", false),
            ("edit-user", false),
            ("audit", false),
        ] {
            assert_eq!(links.contains(&format!("/console/{path}")), is_linked, "{user}: {path}");
        }
        let form = Client::logged_in(&web, user).get(&web, "/console/new-instance");
        form.has("name=\"be.minmem\"")
            .lacks("be.vcpus\"")
            .lacks("Ceph")
            .lacks("Ganeti does not")
            .lacks("name=\"primary\"")
            .lacks("nic.link")
            .lacks("hv.kernel_path");
    }
}
