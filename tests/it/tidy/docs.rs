//! The documentation: links and paths lead somewhere, and pages are short. `cli/src/args/docs_tests.rs` parses its command lines.

use std::{collections::BTreeSet, fs, path::Path};

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use super::files::{nothing_found, read, sources, top};

const PAGE_LINES_MAX: usize = 320;
const GENERATED_PAGE: &str = "docs/hooks/reference.md";
const COMMAND_PAGES: &str = "docs/reference/commands/";
const GENERATED_LINES_MAX: usize = 1_700;
const ARCHITECTURE_WORDS_MAX: usize = 650;
/// Created by builds and tests, so absent from a fresh checkout.
const BUILD_OUTPUT: [&str; 2] = ["target", "tests/.cache"];

fn events(text: &str) -> Parser<'_> {
    Parser::new_ext(text, Options::ENABLE_TABLES)
}

/// Returns the anchors that GitHub gives to the headings of a page.
fn anchors(text: &str) -> BTreeSet<String> {
    let (mut anchors, mut title) = (BTreeSet::new(), String::new());
    for event in events(text) {
        if let Event::Start(Tag::Heading { .. }) = event {
            title.clear();
        } else if let Event::Text(part) | Event::Code(part) = event {
            title += &part;
        } else if let Event::End(TagEnd::Heading(_)) = event {
            let slug = title.to_lowercase().replace(' ', "-");
            anchors.insert(slug.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).collect());
        }
    }
    anchors
}

fn links(text: &str) -> Vec<String> {
    let target = |event| {
        let Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) = event else {
            return None;
        };
        Some(dest_url.into_string())
    };
    events(text).filter_map(target).filter(|link| !link.contains("://")).collect()
}

fn broken_links(page: &str, text: &str) -> Vec<String> {
    broken_links_in(&top(), page, text)
}

/// Lists the links of a Markdown page below `root` that lead to no file or heading.
pub(crate) fn broken_links_in(root: &Path, page: &str, text: &str) -> Vec<String> {
    let dir = root.join(page).parent().unwrap().to_owned();
    let is_broken = |link: &String| match link.split_once('#') {
        None => !dir.join(link).exists(),
        Some(("", anchor)) => !anchors(text).contains(anchor),
        Some((file, anchor)) => {
            !fs::read_to_string(dir.join(file)).is_ok_and(|text| anchors(&text).contains(anchor))
        }
    };
    links(text).into_iter().filter(is_broken).map(|link| format!("{page}: broken link {link}")).collect()
}

/// Returns the words of a text that begin with a top-level directory of the repository, up to a placeholder or a glob.
fn repository_paths(text: &str) -> Vec<&Path> {
    let words = text.split(|c: char| c.is_whitespace() || "`'\"(),;:#=[]".contains(c));
    let paths = words.map(|word| word.trim_end_matches('.')).filter(|word| {
        let first = word.split_once('/').map_or("", |(first, _)| first);
        !["", ".", ".."].contains(&first) && top().join(first).is_dir()
    });
    let is_pattern = |path: &Path| {
        let mut parts = path.to_str().unwrap().split('/');
        parts.any(|part| part.contains(['<', '*', '{']) || part.chars().all(|c| c.is_ascii_uppercase()))
    };
    let paths = paths
        .filter_map(|path| Path::new(path.trim_end_matches('/')).ancestors().find(|path| !is_pattern(path)));
    paths.filter(|path| !BUILD_OUTPUT.iter().any(|output| path.starts_with(output))).collect()
}

fn missing_paths(page: &str, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for event in events(text) {
        let (Event::Text(text) | Event::Code(text)) = event else { continue };
        let missing = repository_paths(&text).into_iter().filter(|path| !top().join(path).exists());
        found.extend(missing.map(|path| format!("{page}: no such path {}", path.display())));
    }
    found
}

#[test]
fn links_and_paths_resolve() {
    let mut found = Vec::new();
    for page in sources("md") {
        found.extend(broken_links(&page.path, &page.text));
        found.extend(missing_paths(&page.path, &page.text));
    }
    nothing_found(&found);
}

#[test]
fn broken_links_and_paths_are_found() {
    let text = "# A `title`\n[a](#a-title) [b](#other) [c](gone.md) [d](cluster/jobs.md#gone) [e](cluster/jobs.md)\n\n\
                `core/src/gone.rs` `core/src/ops/<object>/` `/etc/muster/gone`\n```\ndeploy/gone.sh --labs\n```\n";
    assert_eq!(
        broken_links("docs/x.md", text),
        ["#other", "gone.md", "cluster/jobs.md#gone"].map(|link| format!("docs/x.md: broken link {link}"))
    );
    assert_eq!(
        missing_paths("x.md", text),
        ["core/src/gone.rs", "deploy/gone.sh"].map(|path| format!("x.md: no such path {path}"))
    );
}

/// Covers comments and messages alike. In the package, a message's path is below `/usr/share/doc/muster`.
#[test]
fn code_cites_pages_that_exist() {
    let mut found = Vec::new();
    for source in
        ["rs", "sh", "toml", "proto", "py", "postinst", "service", "txt", "yml"].into_iter().flat_map(sources)
    {
        // This file names missing pages on purpose.
        if source.path == "tests/it/tidy/docs.rs" {
            continue;
        }
        for word in source.text.split(|c: char| !c.is_alphanumeric() && !"/.-_".contains(c)) {
            let Some(page) = word.find("docs/").map(|start| word[start..].trim_end_matches('.')) else {
                continue;
            };
            if page.ends_with(".md") && !top().join(page).exists() {
                found.push(format!("{}: no such page {page}", source.path));
            }
        }
    }
    nothing_found(&found);
}

/// The index also gives the book its chapters: the link that starts an item, and no other. The pages beside a listed
/// `README.md` follow that one.
#[test]
fn the_index_links_to_every_page() {
    let index = read("docs/README.md");
    let items = index.lines().filter(|line| line.starts_with("- ["));
    let links: Vec<String> = items.filter_map(|item| links(item).into_iter().next()).collect();
    let mut missing = Vec::new();
    for source in sources("md") {
        let Some(page) = source.path.strip_prefix("docs/") else { continue };
        let Some((folder, _)) = page.rsplit_once('/') else {
            assert_eq!(page, "README.md", "put the page into the folder of its subject");
            continue;
        };
        if !links.iter().any(|link| link == page || *link == format!("{folder}/README.md")) {
            missing.push(source.path);
        }
    }
    nothing_found(&missing);
}

#[test]
fn old_releases_appear_only_under_upgrading() {
    // Figures name the release that was measured, and a decision record the state that it started from.
    let exempt = ["docs/cluster/upgrading", "docs/reference/performance.md", "docs/internals/"];
    let mut found = Vec::new();
    for page in sources("md") {
        if !page.path.starts_with("docs/") || exempt.iter().any(|prefix| page.path.starts_with(prefix)) {
            continue;
        }
        let words = page.text.split(|c: char| !c.is_ascii_digit() && c != '.');
        let old = words.filter(|word| ["0.1.0", "0.2.0", "0.3.0"].contains(&word.trim_end_matches('.')));
        found.extend(old.map(|release| format!("{}: {release}", page.path)));
    }
    nothing_found(&found);
}

#[test]
fn pages_are_short() {
    // The changelog gains a section with each version.
    let is_exempt =
        |path: &str| [GENERATED_PAGE, "CHANGELOG.md"].contains(&path) || path.starts_with(COMMAND_PAGES);
    let pages = sources("md").into_iter().filter(|page| !is_exempt(&page.path));
    let long = pages.filter(|page| page.text.lines().count() > PAGE_LINES_MAX);
    nothing_found(&long.map(|page| page.path).collect::<Vec<_>>());
    assert!(read(GENERATED_PAGE).lines().count() <= GENERATED_LINES_MAX);
    let text = read("ARCHITECTURE.md");
    let words = text.split_whitespace().filter(|word| word.contains(char::is_alphanumeric)).count();
    assert!(words <= ARCHITECTURE_WORDS_MAX, "ARCHITECTURE.md has {words} words");
}

/// Returns the table rows that have more or fewer cells than their header. Renderers hide that by dropping or adding cells.
fn uneven_rows(text: &str) -> Vec<&str> {
    let cells =
        |row: &str| row.replace("\\|", "").trim().trim_start_matches('|').split_terminator('|').count();
    let tables =
        events(text).into_offset_iter().filter(|(event, _)| matches!(event, Event::Start(Tag::Table(_))));
    let uneven = tables.flat_map(|(_, range)| {
        let mut rows = text[range].lines();
        let header = rows.next().map(cells);
        rows.filter(move |row| Some(cells(row)) != header)
    });
    uneven.collect()
}

#[test]
fn table_rows_have_as_many_cells_as_their_header() {
    let table = "| a | b |\n|---|---|\n| 1 | `x \\| y` |\n| 1 | |\n| 1 | 2 | 3 |\n| 1 |\n";
    assert_eq!(uneven_rows(table), ["| 1 | 2 | 3 |", "| 1 |"]);
    let mut found = Vec::new();
    for page in sources("md") {
        found.extend(uneven_rows(&page.text).iter().map(|row| format!("{}: {row}", page.path)));
    }
    nothing_found(&found);
}
