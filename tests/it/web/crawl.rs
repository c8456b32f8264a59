//! Every page that links lead to, on a cluster with long names, markup and failed jobs.

use std::{collections::BTreeSet, fs};

use super::{browser::Browser, serve};
use crate::harness::cluster::{Cluster, wait_for};

const MARKUP: &str = "\"><img/src=x>";

fn untidy_cluster() -> Cluster {
    let cluster = Cluster::up(3);
    let (word, image) = ("w".repeat(60), cluster.dir().join("image"));
    fs::write(&image, [&[0; 510][..], &[0x55, 0xaa], &[0; 512]].concat()).unwrap();
    cluster.os(1, "debian", "true");
    cluster.script(
        1,
        "instance-modify-pre.d",
        "10-deny",
        &format!("echo '{MARKUP}{}'; exit 1", word.repeat(9)),
    );
    cluster.script(1, "instance-modify-pre.d", "<img src=x>", "true");
    cluster.script(2, "instance-start-pre.d", "10-defer", &format!("echo '{MARKUP}'; exit 75"));
    for line in [
        &format!("os add {word} {}", image.display()),
        &format!("network add --network 192.0.2.0/24 {word}"),
        &format!("network connect -N mode=bridged,link=br0 {word} default"),
        &format!(
            "instance add -t file -s 1M -n node1 -o none --network {word} -i pool --tags {word}{word} {word}.{word}.org"
        ),
        &format!(
            "instance add -t mirror -s 1M -n node2:node1 -o none --no-start -H kernel_args={MARKUP} --reason {MARKUP} web2"
        ),
        "instance snapshot create web2",
        "backup export -n node1 --incremental web2",
        "backup schedule add -n node1 --tags prod nightly",
        "hooks policy set instance-start-pre.d defer=on defer_interval=1h defer_deadline=3d",
        "node modify --offline yes node3",
    ] {
        cluster.ok(line);
    }
    cluster.gnt(&format!("instance modify -m 100M {word}")).exits(1);
    let job = cluster.submit("instance start web2");
    wait_for("the deferral", || cluster.job(job).phase == "deferred");
    cluster
}

/// Checks each page at a phone's width, and returns the titles of all buttons that change something or lead to a form.
fn crawl(browser: &Browser, start: &[String]) -> BTreeSet<String> {
    let (mut waiting, mut known, mut buttons, mut with_markup) =
        (start.to_vec(), BTreeSet::new(), BTreeSet::new(), 0);
    browser.resize(360);
    while let Some(path) = waiting.pop() {
        browser.visit(&path);
        let page = browser.run(
            "const all = (selector) => [...document.querySelectorAll(selector)];
            return {
                status: performance.getEntriesByType('navigation')[0].responseStatus,
                images: document.images.length,
                fits: document.documentElement.scrollWidth <= innerWidth,
                text: document.body.innerText,
                buttons: all('form[method=post] button, [formaction], a.button').map(e => e.textContent),
                links: [...document.links].map(e => e.pathname.slice('/console/'.length) + e.search),
            }",
        );
        assert!(page["status"] == 200 && page["images"] == 0 && page["fits"] == true, "{path}: {page}");
        with_markup += usize::from(page["text"].as_str().unwrap().contains("<img"));
        let texts = |name: &str| serde_json::from_value::<Vec<String>>(page[name].clone()).unwrap();
        buttons.extend(texts("buttons"));
        // A backup's files need libguestfs: `teams_web::backup_files` opens those pages.
        let links =
            texts("links").into_iter().filter(|link| !link.contains("sort=") && !link.contains("/files?"));
        waiting.extend(links.filter(|link| known.insert(link.clone())));
    }
    assert!(with_markup >= 8, "only {with_markup} pages show the markup");
    buttons
}

mod long {
    use super::*;

    #[test]
    fn a_reader_finds_no_button_that_would_be_refused_and_markup_stays_text() {
        let cluster = untidy_cluster();
        let web = serve(&cluster, "");
        let Some(browser) = Browser::logged_in(&web, "reader") else { return };
        // Names and tags cannot hold markup, but pages repeat what was entered.
        let typed = [
            format!("instances?q={MARKUP}&tag={MARKUP}&node={MARKUP}"),
            format!("new-instance?name={MARKUP}&os=none&ssh_key=</textarea>{MARKUP}"),
            format!("instances/web2/add-tags?tags={MARKUP}"),
            format!("jobs/{}/cancel", cluster.last_job().id),
            "backups/<img src=x>".to_owned(),
            "selection/start?instance=web2".to_owned(),
            "balance?attempt=1".to_owned(),
            "problems?check=1".to_owned(),
            format!("search?find={MARKUP}"),
        ];
        assert_eq!(Vec::from_iter(crawl(&browser, &typed)), ["Back", "Hook runs", "Log out"]);
    }

    #[test]
    fn every_button_of_an_admin_leads_to_its_form() {
        let cluster = untidy_cluster();
        let web = serve(&cluster, "");
        let Some(browser) = Browser::logged_in(&web, "admin") else { return };
        let buttons = crawl(&browser, &[String::new()]);
        for title in [
            "Create instance",
            "Migrate",
            "Fail over",
            "Evacuate",
            "Restore as new",
            "Remove image",
            "Retry now",
        ] {
            assert!(buttons.contains(title), "{title}: {buttons:?}");
        }
    }
}
