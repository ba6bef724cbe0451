//! Crawls the web UI by following every link, and checks each page.

use crate::html::{Tag, read};
use crate::{TestRequest, text};
use std::collections::{BTreeSet, VecDeque};
use tepui_api::sample::{self, Size};
use tepui_api::{POLICY, Response};

/// Links longer than this are not valid, so the crawl skips them.
const ADDRESS_MAX: usize = 2000;

/// The maximum number of pages crawled under one path. Such pages use the same template, so a
/// sample is enough.
const ALIKE: usize = 24;

/// Crawls at most `pages` pages, which must be enough to reach every kind of page.
fn crawl(size: Size, pages: usize) {
    let cluster = sample::cluster(size);
    let mut waiting = VecDeque::from(["/ui/".to_string()]);
    let mut known = BTreeSet::from(["/ui/".to_string()]);
    let mut kinds = BTreeSet::new();
    for _ in 0..pages {
        let Some(address) = waiting.pop_front() else {
            break;
        };
        let kind = address
            .split(['/', '?'])
            .nth(2)
            .unwrap_or_default()
            .to_string();
        let response = TestRequest::get(&address).answer(&cluster);
        for link in check(&address, &response) {
            let kind = link.split(['/', '?']).nth(2).unwrap_or_default();
            let alike = known
                .iter()
                .filter(|other| other.split(['/', '?']).nth(2) == Some(kind));
            if alike.count() < ALIKE && known.insert(link.clone()) {
                waiting.push_back(link);
            }
        }
        kinds.insert(kind);
    }
    let expected = [
        "tasks",
        "agents",
        "frameworks",
        "roles",
        "why",
        "offers",
        "maintenance",
    ];
    for kind in expected
        .iter()
        .chain(&["masters", "timeline", "capacity", "help"])
    {
        assert!(kinds.contains(*kind), "no link leads to {kind}");
    }
}

/// Checks a page, and returns its links to other pages of the web UI.
pub fn check(address: &str, response: &Response) -> Vec<String> {
    let short = tepui_api::query::start(address, 200);
    if response.status == 303 {
        return vec![response.header("location").unwrap().to_string()];
    }
    // An unreachable agent has no files to show.
    let is_file = ["/log", "/files", "/download"]
        .iter()
        .any(|page| address.contains(page));
    assert!(
        response.status == 200 || is_file && response.status == 502,
        "{short}"
    );
    assert_eq!(
        response.header("content-security-policy"),
        Some(POLICY),
        "{short}"
    );
    if response.header("content-type") != Some("text/html; charset=utf-8") {
        return Vec::new();
    }
    let page = text(response);
    assert!(page.len() < 400_000, "{short} has {} bytes", page.len());
    let is_strange = |c: char| {
        c.is_control() && !"\n\t".contains(c) || "\u{202e}\u{202c}\u{2066}\u{200f}".contains(c)
    };
    assert!(!page.contains(is_strange), "{short} has control characters");
    let tags = read(&page);
    let count = |name| tags.iter().filter(|tag| tag.name == name).count();
    assert_eq!(
        (count("h1"), count("title"), count("main")),
        (1, 1, 1),
        "{short}"
    );
    assert!(
        count("th") >= count("table"),
        "{short} has a table without headings"
    );
    let ids: Vec<&str> = tags
        .iter()
        .map(|tag| tag.get("id"))
        .filter(|id| !id.is_empty())
        .collect();
    let different: BTreeSet<&str> = ids.iter().copied().collect();
    assert_eq!(
        ids.len(),
        different.len(),
        "{short} has an id twice: {ids:?}"
    );
    for tag in &tags {
        check_tag(short, tag, &different);
    }
    let readable = tags.iter().filter(|tag| tag.get("method") != "post");
    let links = readable.flat_map(|tag| [tag.get("href"), tag.get("action")]);
    let ours = links
        .filter(|link| link.starts_with("/ui/") && !link.contains("/assets/"))
        .map(|link| link.split('#').next().unwrap_or_default().to_string());
    // Skip links that are too long to be valid.
    let ours = ours.filter(|link| link.len() < ADDRESS_MAX);
    ours.filter(|link| !link.to_lowercase().ends_with("/%2e%2e"))
        .collect()
}

/// Checks that an element complies with the Content Security Policy, and has the attributes that
/// screen readers need.
fn check_tag(page: &str, tag: &Tag, ids: &BTreeSet<&str>) {
    for (name, value) in &tag.attributes {
        assert!(
            !name.starts_with("on") && name != "style",
            "{page}: {tag:?}"
        );
        if ["href", "src", "action"].contains(&&**name) {
            let is_known = ["/ui/", "/manual/", "/tepui/v1", "http://", "https://", "#"];
            let is_known =
                value.is_empty() || is_known.iter().any(|start| value.starts_with(start));
            assert!(is_known, "{page} links to {value}");
        }
        if ["aria-labelledby", "aria-describedby", "for"].contains(&&**name) {
            assert!(
                ids.contains(&**value),
                "{page}: no element has the id {value}"
            );
        }
    }
    let has_label = tag.get("type") == "hidden"
        || !tag.get("aria-label").is_empty()
        || !tag.get("id").is_empty()
        || page.contains("/act")
        || page.contains("/why")
        || page.contains("/capacity");
    assert!(tag.name != "input" || has_label, "{page}: {tag:?}");
}

#[test]
fn an_empty_cluster_says_how_to_fill_it() {
    crawl(Size::Empty, 200);
    let cluster = sample::cluster(Size::Empty);
    for (page, command) in [
        ("/ui/", "tepui agent --master=10.0.0.2:5050"),
        ("/ui/tasks", "tepui execute --master=10.0.0.2:5050"),
        ("/ui/agents", "tepui agent --master"),
        ("/ui/frameworks", "/api/v1/scheduler"),
        ("/ui/maintenance", "tepui maintenance plan"),
    ] {
        let shown = text(&TestRequest::get(page).answer(&cluster));
        assert!(shown.contains(command), "{page}");
    }
}

#[test]
fn a_cluster_of_one_is_sound() {
    crawl(Size::One, 200);
}

#[test]
fn a_small_cluster_is_sound() {
    crawl(Size::Small, 200);
    crawl(Size::Well, 200);
}

#[test]
fn a_full_cluster_is_sound() {
    crawl(Size::Full, 40);
}

#[test]
fn hostile_names_stay_texts() {
    crawl(Size::Hostile, 200);
}
