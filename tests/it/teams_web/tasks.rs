//! The daily tasks in Chromium, by an admin and by a project's member. Screens, serial consoles and
//! migration need real guests: see `web::viewers` and `boot_media::cdrom`.

use std::{fs, process::Command};

use super::add_user;
use crate::{
    backups::disk_files,
    boot_media::cdrom::iso,
    harness::cluster::{Cluster, run, wait_for},
    offsite::vault::has_fuse,
    web::{Web, browser::Browser, serve},
};

const WEB1: &str = "instances/web1";

fn site() -> (Cluster, Web) {
    let cluster = Cluster::up(2);
    fs::write(cluster.dir().join("disk.raw"), vec![9; 1 << 20]).unwrap();
    fs::write(cluster.dir().join("installer.iso"), iso()).unwrap();
    let mut keygen = Command::new("ssh-keygen");
    keygen.args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(cluster.dir().join("key"));
    run(keygen).exits(0);
    for line in [
        "network add --network 192.0.2.0/24 --gateway 192.0.2.1 lan",
        "network connect -N mode=bridged,link=br0 lan default",
        "project add shop --networks lan --allow all --quota vcpus=12,images=1G",
        &format!("os add debian13 {}/disk.raw", cluster.dir().display()),
    ] {
        cluster.ok(line);
    }
    add_user(&cluster, "boss", "--role admin");
    add_user(&cluster, "ann", "--project shop --role admin");
    let web = serve(&cluster, "");
    (cluster, web)
}

fn creates_guests(cluster: &Cluster, browser: &Browser, images: &str) {
    let key = fs::read_to_string(cluster.dir().join("key.pub")).unwrap();
    let small = |name| vec![("name", name), ("project", "shop"), ("disk", "2M"), ("memory", "128M")];
    browser.act("images", "Create instance", &small("web1"));
    browser.visit(WEB1);
    browser.see(&["No SSH key yet"]);
    browser.act(WEB1, "Edit SSH keys", &[("ssh_keys", key.trim())]);
    browser.see(&["ssh debian@192.0.2.2"]);
    browser.upload(cluster.dir().join("installer.iso").to_str().unwrap(), "");
    browser.see(&["Addition of image", "success"]);
    browser.click("//tr[contains(., 'CD-ROM')]//a[.='Create instance']");
    browser.confirm(&small("win1"));
    let disc = |name| {
        cluster
            .instance(name)
            .hv_params
            .into_iter()
            .find(|it| it.name == "cdrom_image_path")
            .map(|it| it.value)
    };
    assert_eq!(disc("win1"), Some(format!("{images}installer")));
    browser.act("instances/win1", "Change CD-ROM", &[("iso", "")]);
    assert_eq!(disc("win1").unwrap_or_default(), "");
    browser.act(WEB1, "Change CD-ROM", &[("iso", &format!("{images}installer"))]);
    assert!(cluster.instance("web1").running.unwrap().pending.iter().all(|it| !it.field.contains("cdrom")));
}

fn changes_guests(cluster: &Cluster, browser: &Browser) {
    for (button, is_up) in [("Shut down", false), ("Start", true), ("Reboot", true)] {
        browser.act(WEB1, button, &[]);
        assert_eq!(cluster.instance("web1").admin_up, is_up);
    }
    for (action, is_up) in [("shutdown", false), ("start", true), ("reboot", true)] {
        browser.visit(&format!("selection/{action}?instance=web1&instance=win1"));
        browser.type_into("//form[@data-check]//button", "\n");
        browser.until("return [...document.querySelectorAll('tbody .badge')].filter(it => it.innerText == 'success').length == 2");
        assert!(cluster.instances().iter().all(|it| it.admin_up == is_up));
    }
    browser.visit("instances/web1/modify");
    browser.enter("vcpus", "13");
    browser.type_into("//form[@data-check]//button", "\n");
    browser.see(&["quota", "Nothing was changed"]);
    browser.until("return document.querySelector('[name=vcpus]').value == '13'");
    browser.confirm(&[("vcpus", "2"), ("memory", "256M")]);
    browser.act(WEB1, "Apply with a reboot", &[]);
    browser.act(WEB1, "Grow", &[("size", "3M")]);
    browser.act(WEB1, "Add disk", &[("size", "1M")]);
    browser.act(WEB1, "Add NIC", &[("network", "lan"), ("ip", "pool")]);
    browser.act(WEB1, "Add tags", &[("tags", "prod")]);
    browser.act(WEB1, "Edit notes", &[("notes", "The shop")]);
    let web1 = cluster.instance("web1");
    assert_eq!(
        (web1.vcpus, web1.memory_mib, web1.disks[0].size_mib, web1.disks.len(), web1.nics.len()),
        (2, 256, 3, 2, 2)
    );
    assert_eq!((&web1.tags[..], web1.notes.as_str()), (&["prod".to_owned()][..], "The shop"));
    browser.act("instances/win1", "Shut down", &[]);
    browser.act("instances/win1", "Rename", &[("name", "win2")]);
    browser.act("instances/win2", "Reinstall", &[("os", "debian13"), ("confirm", "win2")]);
    assert_eq!((cluster.instance("win2").os.as_str(), cluster.instance("win2").admin_up), ("debian13", true));
    browser.act("instances/win2#state", "Remove", &[("confirm", "win2")]);
    assert_eq!(cluster.instances().len(), 1);
}

fn protects_guests(cluster: &Cluster, browser: &Browser, images: &str) {
    let returns = |button, values: &[(&str, &str)]| {
        browser.act(WEB1, button, values);
        wait_for("web1 runs again", || cluster.instance("web1").status == "running");
        assert_eq!(cluster.instance("web1").memory_mib, 256);
    };
    browser.act(WEB1, "Take snapshot", &[]);
    cluster.ok("instance modify -m 512M web1");
    returns("Roll back", &[("confirm", "web1")]);
    browser.act("instances/web1#state", "Clone", &[("name", "copy")]);
    returns("Make image", &[("name", "golden")]);
    cluster.ok("os list").says(&[&format!("{images}golden")]);
    browser.act(WEB1, "Back up", &[]);
    browser.act(WEB1, "Restore as new", &[("name", "restored")]);
    browser.act("instances/web1#snapshots", "Remove", &[]);
    let first_byte = || fs::read(&disk_files(cluster, "web1")[0]).unwrap()[0];
    fs::write(&disk_files(cluster, "web1")[0], vec![1; 3 << 20]).unwrap();
    returns("Restore in place", &[("confirm", "web1")]);
    assert_eq!(first_byte(), 9);
    browser.act(WEB1, "Join schedule", &[]);
    cluster.ok("backup schedule status").says(&["web1"]);
}

fn page_fits(browser: &Browser, name: &str) {
    browser.run("document.querySelectorAll('form > details').forEach(it => it.open = true)");
    browser.fits(&name.replace(['/', '?', '=', '#', ' '], "-"));
}

/// Checks the forms behind an instance's buttons, a refused form, and the banner of a job.
fn forms_fit(browser: &Browser, user: &str) {
    for button in [
        "Rename",
        "Edit SSH keys",
        "Reinstall",
        "Make image",
        "Restore in place",
        "Restore as new",
        "Back up",
        "Change CD-ROM",
        "Leave schedule",
    ] {
        browser.visit(WEB1);
        browser.press(button);
        browser.until("return !!document.querySelector('form[data-check]')");
        page_fits(browser, &format!("{user}-{button}"));
    }
    browser.confirm(&[]);
    browser.visit("instances/web1/backup");
    browser
        .until("return !!document.querySelector('[name=node]') && !document.querySelector('[name=remote]')");
    browser.act(WEB1, "Take snapshot", &[]);
    page_fits(browser, &format!("{user}-banner"));
    for button in ["Roll back", "Join schedule"] {
        browser.visit(WEB1);
        browser.press(button);
        browser.until("return !!document.querySelector('form[data-check]')");
        page_fits(browser, &format!("{user}-{button}"));
    }
    browser.visit("instances/web1/rename");
    browser.enter("name", "other\n");
    browser.see(&["Nothing was changed"]);
    page_fits(browser, &format!("{user}-refused"));
}

fn pages_fit(browser: &Browser, user: &str, more: &[&str]) {
    let pages = [
        "",
        WEB1,
        "new-instance",
        "instances/web1/modify",
        "images",
        "upload-image",
        "backups",
        "backups/web1",
        "access",
        "projects/shop",
        "new-user",
        "new-grant?project=shop",
        "jobs/12",
        &format!("set-password?user={user}"),
    ];
    for page in pages.iter().chain(more) {
        browser.visit(page);
        browser.until("return !document.querySelector('#preview .error')");
        page_fits(browser, &format!("{user}-{page}"));
    }
    forms_fit(browser, user);
    browser.visit(&format!("new-token?user={user}"));
    browser.enter("name", "laptop");
    browser.press("Add token");
    browser.see(&["Copy the token now"]);
    browser.fits(&format!("{user}-token"));
}

/// Follows the token page's commands on a machine that has only `gnt`.
fn token_works_from_a_laptop(cluster: &Cluster, browser: &Browser) {
    let shown = |id| {
        browser.run(&format!("return document.getElementById('{id}').innerText")).as_str().unwrap().to_owned()
    };
    let home = tempfile::tempdir().unwrap();
    let programs = crate::harness::cluster::devcluster_program().with_file_name("");
    let mut shell = Command::new("bash");
    shell
        .env_clear()
        .env("HOME", home.path())
        .env("PATH", format!("{}:/usr/bin:/bin", programs.display()))
        .args(["-ec", &shown("commands")]);
    crate::harness::cluster::start(shell, &shown("token")).finish().exits(0).says(&["web1"]);
    assert!(!cluster.ok("token list --no-headers -o last_used").stdout.contains("-\n"));
}

mod long {
    use super::*;

    #[test]
    fn a_member_does_the_daily_tasks() {
        let (cluster, web) = site();
        cluster.ok("backup schedule add -n node2 --projects shop --locked no nightly");
        let Some(browser) = &Browser::logged_in(&web, "ann") else { return };
        creates_guests(&cluster, browser, "shop.");
        changes_guests(&cluster, browser);
        protects_guests(&cluster, browser, "shop.");
        browser.act("projects/shop", "Add grant", &[("subject", "boss")]);
        browser.visit("new-user");
        browser.enter("name", "ci");
        browser.press("Add user");
        browser.see(&["success", "shop.ci"]);
        pages_fit(browser, "ann", &["edit-user?user=shop.ci"]);
        token_works_from_a_laptop(&cluster, browser);
    }

    #[test]
    fn an_admin_does_the_daily_tasks() {
        let (cluster, web) = site();
        let Some(browser) = &Browser::logged_in(&web, "boss") else { return };
        browser.act(
            "backups",
            "Add schedule",
            &[("name", "nightly"), ("node", "node2"), ("projects", "shop"), ("locked", "no")],
        );
        creates_guests(&cluster, browser, "");
        changes_guests(&cluster, browser);
        protects_guests(&cluster, browser, "");
        let before = cluster.instance("copy").primary;
        browser.act("instances/copy", "Fail over", &[]);
        assert_ne!(cluster.instance("copy").primary, before);
        browser.visit("notifications");
        browser.press("Add mail target");
        for (field, text) in
            [("name", "ops"), ("server", "127.0.0.1:9"), ("from", "muster@example.org"), ("to", "ops")]
        {
            browser.enter(field, text);
        }
        browser.press("Save");
        browser.until(
            "return !!document.querySelector('.error') && document.querySelector('[name=to]').value == 'ops'",
        );
        browser.enter("to", "ops@example.org");
        browser.press("Save");
        browser.see(&["to=ops@example.org"]);
        pages_fit(
            browser,
            "boss",
            &[
                "notifications",
                "target?kind=mail",
                "target?kind=webhook",
                "target?kind=heartbeat",
                "edit-user?user=ann",
                "login-policy",
                "new-remote",
                "new-schedule",
                "new-project",
                "import-ova",
                "audit",
            ],
        );
    }

    #[test]
    fn an_admin_adds_a_remote_from_which_a_member_restores() {
        let (cluster, web) = site();
        let Some(browser) = &Browser::logged_in(&web, "boss").filter(|_| has_fuse()) else { return };
        cluster.ok("instance add -t file -s 1M -m 64M -o debian13 --project shop --no-start web1");
        browser.visit("new-remote");
        let location = cluster.dir().join("repo");
        for (field, text) in [
            ("name", "vault"),
            ("location", location.to_str().unwrap()),
            ("key", "twenty-characters-or-more"),
        ] {
            browser.enter(field, text);
        }
        for switch in ["has_copy", "create"] {
            browser.click(&format!("//*[@name='{switch}']"));
        }
        browser.press("Add remote");
        browser.see(&["success", "vault"]);
        browser.act("projects/shop", "Modify", &[("remotes", "vault")]);
        for button in ["Edit", "Remove"] {
            browser.visit("backups");
            browser.click(&format!("//tr[contains(., 'vault')]//a[.='{button}']"));
            browser.see(&[&format!("{button} remote")]);
            browser.until("return [...document.querySelectorAll('[name=location]')].every(it => it.placeholder.endsWith('/repo'))");
            page_fits(browser, &format!("boss-{button}-remote"));
        }
        browser.press("Log out");
        browser.log_in("ann");
        browser.act(WEB1, "Back up", &[("remote", "vault")]);
        wait_for("the upload", || cluster.ok("backup remote backups vault").stdout.contains("web1"));
        cluster.ok("backup remove -f --all web1");
        fs::write(&disk_files(&cluster, "web1")[0], vec![1; 1 << 20]).unwrap();
        cluster.ok("instance start web1");
        browser.visit("backups/web1");
        browser.press("List vault");
        browser.see(&["On remote vault"]);
        browser.fits("ann-off-site");
        browser.press("Restore in place");
        browser.until("return document.querySelector('[name=taken]').value.startsWith('20')");
        browser.confirm(&[("confirm", "web1")]);
        assert!(fs::read(&disk_files(&cluster, "web1")[0]).unwrap() == vec![9; 1 << 20]);
        assert_eq!(cluster.instance("web1").status, "running");
        browser.press("Log out");
        browser.log_in("boss");
        browser.visit("backups/web1?remote=vault");
        browser.fits("boss-off-site");
        browser.press("Log out");
        browser.log_in("ann");
        browser.act("backups/web1?remote=vault", "Restore as new", &[("name", "web2")]);
        assert!(fs::read(&disk_files(&cluster, "web2")[0]).unwrap() == vec![9; 1 << 20]);
    }
}
