//! Security groups in Chromium, by a project's member.

use super::{add_user, two_teams};
use crate::web::{browser::Browser, serve};

#[test]
fn a_member_adds_attaches_tests_and_removes_a_group() {
    let cluster = two_teams();
    cluster.ok("cluster modify -N link=br0");
    add_user(&cluster, "ann", "--project redteam --role operator");
    let web = serve(&cluster, "");
    let Some(browser) = Browser::logged_in(&web, "ann") else { return };
    let page = "firewall/redteam.web";
    let explain = |verdict: &str| {
        browser.visit("firewall");
        for (field, text) in [("from", "203.0.113.9"), ("to", "redvm"), ("service", "tcp/22")] {
            browser.enter(field, text);
        }
        browser.press("Explain");
        browser.see(&[verdict]);
    };
    browser.act(
        "firewall",
        "Add security group",
        &[("name", "redteam.web"), ("rules", "in tcp/80 from any\nout any to any")],
    );
    cluster.ok("instance modify --net 0:security_groups=redteam.web redvm");
    explain("is dropped");

    browser.visit(&format!("{page}/add-rules"));
    browser.enter("rules", "in tcp/ssh from any");
    browser.type_into("//form[@data-check]//button", "\n");
    browser.see(&["invalid port \"ssh\""]);
    browser.act(page, "Add rules", &[("rules", "in tcp/22 from 203.0.113.0/24")]);
    explain("allowed by redteam.web: in tcp/22 from 203.0.113.0/24");
    browser.fits("ann-firewall");
    browser.visit(page);
    browser.see(&["redvm", "in tcp/80 from any"]);
    browser.fits("ann-security-group");
    browser.click("//tr[contains(., 'tcp/22')]//a[.='Remove']");
    browser.confirm(&[]);
    cluster.gnt("firewall explain 203.0.113.9 redvm tcp/22").exits(1);

    browser.visit("instances/redvm");
    browser.click("//tr[contains(., 'redteam.web')]//a[.='Edit']");
    browser.click("//summary[contains(., 'NIC parameters')]");
    browser.confirm(&[("nic.security_groups", "none")]);
    browser.act(page, "Remove", &[]);
    assert_eq!(cluster.ok("firewall list --no-headers").stdout, "");
}
