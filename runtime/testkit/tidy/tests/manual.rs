//! Checks the structure of the manual: its links, its index, its tables and its length.

use crate::none;
use crate::source::{files, read, workspace};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const ROOTS: [&str; 5] = ["README.md", "core", "sim", "runtime", "reports"];
const INDEX: &str = "runtime/docs/README.md";
const README_WORDS_MAX: usize = 900;
const ALL_WORDS_MAX: usize = 210_000;

/// A longer answer needs a heading, which readers can search for and link to.
const CELL_WORDS_MAX: usize = 24;

fn pages() -> Vec<String> {
    files(&ROOTS, &["md"])
        .into_iter()
        .filter(|path| !path.contains("node_modules") && !path.ends_with("/template.md"))
        .collect()
}

/// The lines outside of code blocks.
fn prose_lines(page: &str) -> Vec<&str> {
    let mut is_code = false;
    let mut lines = Vec::new();
    for line in page.lines() {
        if line.trim_start().starts_with("```") {
            is_code = !is_code;
        } else if !is_code {
            lines.push(line);
        }
    }
    lines
}

/// The targets of the links and pictures of a page, without those on other sites.
fn links(page: &str) -> Vec<&str> {
    let lines = prose_lines(page).into_iter();
    lines
        .flat_map(|line| line.split("](").skip(1))
        .filter_map(|rest| Some(rest.split_once(')')?.0))
        .filter(|target| !target.contains("://"))
        .collect()
}

/// The anchors of a page's headings, as GitHub derives them.
fn anchors(page: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for line in prose_lines(page)
        .into_iter()
        .filter(|line| line.starts_with('#'))
    {
        let mut anchor = line.trim_start_matches('#').trim().to_lowercase();
        anchor.retain(|c| c.is_alphanumeric() || " -_".contains(c));
        anchors.insert(anchor.replace(' ', "-"));
    }
    anchors
}

/// The file that a link on the page at `path` leads to, if it exists.
fn linked_file(path: &str, link: &str) -> Option<PathBuf> {
    let page = workspace().join(path);
    match link.split('#').next()? {
        "" => page.canonicalize().ok(),
        file => page.parent()?.join(file).canonicalize().ok(),
    }
}

fn check_link(path: &str, link: &str) -> Result<(), &'static str> {
    let file = linked_file(path, link).ok_or("there is no such file")?;
    if let Some((_, anchor)) = link.split_once('#')
        && file.extension().is_some_and(|extension| extension == "md")
        && !anchors(&std::fs::read_to_string(file).unwrap()).contains(anchor)
    {
        return Err("there is no such heading");
    }
    Ok(())
}

#[test]
fn every_link_leads_somewhere() {
    let mut problems = Vec::new();
    let mut count = 0;
    for path in pages() {
        for link in links(&read(&path)) {
            count += 1;
            if let Err(why) = check_link(&path, link) {
                problems.push(format!("{path}: {link}: {why}"));
            }
        }
    }
    assert!(count > 500, "only {count} links were found");
    none("broken links", &problems);
}

#[test]
fn broken_links_are_found() {
    assert_eq!(check_link(INDEX, "../../README.md#tepui"), Ok(()));
    assert_eq!(
        check_link(INDEX, "#absent"),
        Err("there is no such heading")
    );
    assert_eq!(check_link(INDEX, "absent.md"), Err("there is no such file"));
}

#[test]
fn the_index_links_to_every_page() {
    let index = read(INDEX);
    let linked: BTreeSet<PathBuf> = links(&index)
        .into_iter()
        .filter_map(|link| linked_file(INDEX, link))
        .collect();
    let mut missing = files(&["runtime/docs", "sim"], &["md"]);
    missing.retain(|path| {
        let file = workspace().join(Path::new(path)).canonicalize().unwrap();
        path != INDEX && !linked.contains(&file)
    });
    none("pages that the index lacks", &missing);
}

#[test]
fn table_cells_are_short() {
    let mut problems = Vec::new();
    for path in files(&["README.md", "runtime/docs", "sim"], &["md"]) {
        let page = read(&path);
        // A program writes these tables from responses.
        if path.ends_with("-api.md") {
            continue;
        }
        let rows = prose_lines(&page)
            .into_iter()
            .filter(|line| line.starts_with('|'));
        for cell in rows.flat_map(|row| row.split('|')) {
            if cell.split_whitespace().count() > CELL_WORDS_MAX {
                problems.push(format!("{path}:{cell:.60}"));
            }
        }
    }
    none("table cells that should be sections", &problems);
}

#[test]
fn the_readme_is_short() {
    let words = read("README.md").split_whitespace().count();
    assert!(
        words <= README_WORDS_MAX,
        "the README has {words} words: move some to the manual"
    );
}

#[test]
fn all_pages_together_are_short() {
    let mut paths = files(&ROOTS, &["md"]);
    paths.retain(|path| !path.contains("node_modules"));
    // `files` skips the frozen releases.
    for release in std::fs::read_dir(workspace().join("runtime/tests/releases")).unwrap() {
        for name in ["README.md", "SCHEDULERS.md"] {
            let file = release.as_ref().unwrap().path().join(name);
            paths.extend(file.exists().then(|| file.display().to_string()));
        }
    }
    let words = |path: &String| read(path).split_whitespace().count();
    let words: usize = paths.iter().map(words).sum();
    assert!(
        words <= ALL_WORDS_MAX,
        "the Markdown files have {words} words, more than {ALL_WORDS_MAX}: cut or merge pages"
    );
}
