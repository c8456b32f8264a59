//! The file browser of a backup, with the real libguestfs.

mod long {
    use crate::{
        single_files::Lab,
        teams_web::{add_user, http::Client},
        web::{browser::Browser, serve},
    };

    #[test]
    fn a_member_browses_and_downloads_and_another_team_gets_nothing() {
        let Some(lab) = Lab::new("") else { return };
        for (project, user) in [("shop", "ann"), ("blog", "bob")] {
            lab.cluster.ok(&format!("project add {project}"));
            add_user(&lab.cluster, user, &format!("--project {project} --role operator"));
        }
        lab.sh("mkdir many; (cd many; touch $(seq -f file%03g 520)); mke2fs -q -N 600 -d many many.raw 4M")
            .exits(0);
        lab.create("--project shop", "web1", &["$F/linux.raw", "$F/luks.raw", "many.raw"]);
        lab.sh("gnt-backup export -n node1 --incremental web1; gnt-backup list-files web1").exits(0);
        let web = serve(&lab.cluster, "");
        let Some(browser) = Browser::logged_in(&web, "ann") else { return };
        browser.visit("backups/web1");
        browser.press("Files");
        browser.see(&["sda1", "ext4", "my--vg-home", "crypto_LUKS"]);
        browser.fits("file-systems");
        browser.press("sdb");
        browser.see(&["sdb is encrypted"]);
        browser.press("File systems");
        browser.press("sdc");
        browser.see(&["file500"]);
        browser.press("Next page");
        browser.see(&["file501", "file520"]);
        browser.press("File systems");
        browser.press("sda1");
        browser.press("unix");
        browser.see(&[r#"a\x0a!touch "b"\x1b[2J<i>\xe9\\"#, "0400 1234:5678"]);
        browser.fits("files");

        let link = browser.run("return document.querySelector('a[href*=download]').getAttribute('href')");
        let (link, ann) = (link.as_str().unwrap(), Client::logged_in(&web, "ann"));
        let file = ann.get(&web, link).is(200).has("content-type: application/octet-stream").has("hostile\n");
        file.has("attachment; filename=\"a_x0a_touch__b__x1b_2J_i__xe9__\"");
        let archive = ann.get(&web, "/console/backups/web1/download?path=/sda1/unix");
        archive.is(200).has("filename=\"unix.tar\"").has("secret\n");
        for page in [link, &link.replace("/download", "/files")] {
            Client::logged_in(&web, "bob").get(&web, page).is(404).lacks("hostile");
        }
    }
}
