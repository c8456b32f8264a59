//! The manual as users get it: its tutorials work on real hosts, and its links lead somewhere in the package.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use super::{finish, on_hosts, packages};
use crate::tidy::{docs::broken_links_in, files::nothing_found};

#[test]
fn the_installation_the_first_guest_and_the_readme_work_in_that_order() {
    on_hosts("tutorials.sh");
}

#[test]
fn two_nodes_and_a_witness_recover_a_guest() {
    on_hosts("witness.sh");
}

#[test]
fn no_link_is_broken_in_the_packaged_book_or_its_markdown() {
    let (dir, packages) = packages();
    let mut command = Command::new("dpkg-deb");
    command.arg("--extract").arg(packages.iter().find(|path| path.contains("/muster_")).unwrap());
    command.arg(dir.path().join("root"));
    finish(command);
    let manual = dir.path().join("root/usr/share/doc/muster").canonicalize().unwrap();
    let (markdown, book) = (pages(&manual, "md"), pages(&manual, "html"));
    assert!(markdown.contains_key(&manual.join("docs/start/install.md")));

    let mut found = Vec::new();
    for (page, text) in &markdown {
        let name = page.strip_prefix(&manual).unwrap();
        found.extend(broken_links_in(&manual, name.to_str().unwrap(), text));
        if !book.contains_key(&manual.join("html").join(name).with_extension("html")) {
            found.push(format!("{} is not in the book", name.display()));
        }
    }
    for (page, html) in &book {
        let broken = links(html).into_iter().filter(|link| !leads_somewhere(&book, page, link));
        found.extend(broken.map(|link| format!("{}: broken link {link}", page.display())));
    }
    nothing_found(&found);
}

/// Reads the files with an extension in a directory and below it.
fn pages(dir: &Path, extension: &str) -> BTreeMap<PathBuf, String> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(pages(&path, extension));
        } else if path.extension().is_some_and(|it| it == extension) {
            found.insert(path.clone(), fs::read_to_string(path).unwrap());
        }
    }
    found
}

/// Lists the targets of a page's links, images, styles and scripts, except those on other sites.
fn links(html: &str) -> Vec<&str> {
    let values = [" href=\"", " src=\""].into_iter().flat_map(|attribute| html.split(attribute).skip(1));
    values.map(|rest| rest.split('"').next().unwrap()).filter(|link| !link.contains("://")).collect()
}

fn leads_somewhere(book: &BTreeMap<PathBuf, String>, page: &Path, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
    let Ok(target) = target.canonicalize() else { return false };
    anchor.is_empty() || book.get(&target).is_some_and(|html| html.contains(&format!(" id=\"{anchor}\"")))
}
