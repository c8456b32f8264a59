//! The site's certificate and users file, as `muster-web` finds them.

use std::{fs, process::Command};

use serde_json::json;

use super::{ask, serve};
use crate::harness::cluster::{Cluster, run};

#[test]
fn ganetis_combined_version_1_certificate_is_served_and_kept() {
    let cluster = Cluster::up(1);
    let directory = cluster.dir().join("web");
    fs::create_dir(&directory).unwrap();
    let openssl = |line: &str| {
        let mut command = Command::new("openssl");
        command.args(line.split(' ')).current_dir(&directory);
        run(command).exits(0).stdout
    };
    openssl("req -new -newkey rsa:2048 -nodes -subj /CN=ganeti -keyout key -out request");
    // Version 1 has no extensions, and newer releases of OpenSSL only make it when they are asked to.
    let certificate = match openssl("version").starts_with("OpenSSL 3.0") {
        true => openssl("x509 -req -in request -signkey key"),
        false => openssl("req -x509v1 -config /dev/null -subj /CN=ganeti -key key"),
    };
    let combined = fs::read_to_string(directory.join("key")).unwrap() + &certificate;
    fs::write(directory.join("cert.pem"), &combined).unwrap();
    assert!(openssl("x509 -in cert.pem -text").contains("Version: 1 "));

    let web = serve(&cluster, "");
    assert_eq!(ask(&web, 1, &[json!(["GET", "/version", "reader:reader", ""])])[0].0, 200);
    assert_eq!(fs::read_to_string(directory.join("cert.pem")).unwrap(), combined);
    assert!(!directory.join("key.pem").exists());
}

#[test]
fn a_bad_line_of_the_users_file_affects_only_its_user() {
    let cluster = Cluster::up(1);
    let web = serve(&cluster, "");
    let text = "\u{feff}alice old\r\nalice secret Read, write # ops\r\nbob\r\ncarol write\r\n";
    fs::write(cluster.dir().join("web/users"), text).unwrap();
    let logins = ["alice:secret", "alice:old", "carol:write", "reader:reader"];
    let answers = ask(&web, 4, &logins.map(|login| json!(["GET", "/2/info", login, ""])));
    assert_eq!(answers.iter().map(|(status, _)| *status).collect::<Vec<_>>(), [200, 401, 401, 401]);
    let log = fs::read_to_string(cluster.dir().join("web/log")).unwrap();
    assert!(log.contains("users, line 3: ") && log.contains("users, line 4: "), "{log}");
}
