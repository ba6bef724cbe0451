//! A small, strict HTML parser. It fails on malformed markup that a browser would try to repair.

use std::collections::BTreeMap;

/// Void elements, which have no closing tag.
const VOID: [&str; 9] = [
    "meta", "link", "input", "br", "hr", "img", "rect", "use", "path",
];

/// An element's name and attributes.
#[derive(Debug)]
pub struct Tag {
    pub name: String,
    pub attributes: BTreeMap<String, String>,
}

impl Tag {
    pub fn get(&self, name: &str) -> &str {
        self.attributes.get(name).map_or("", String::as_str)
    }
}

/// Returns all elements in document order.
///
/// # Panics
/// If elements are not properly nested, an attribute value is not quoted, or a name contains
/// unusual characters.
pub fn read(page: &str) -> Vec<Tag> {
    let mut tags = Vec::new();
    let mut open: Vec<String> = Vec::new();
    let mut rest = page
        .strip_prefix("<!doctype html>")
        .expect("the page has a type");
    while let Some(start) = rest.find('<') {
        rest = &rest[start + 1..];
        if let Some(end) = rest.strip_prefix('/') {
            let (name, after) = end.split_once('>').expect("an end has an end");
            assert_eq!(open.pop().as_deref(), Some(name), "elements end in order");
            rest = after;
            continue;
        }
        let tag = tag(&mut rest);
        let is_closed = rest.starts_with('/');
        rest = rest
            .trim_start_matches('/')
            .strip_prefix('>')
            .expect("a start has an end");
        if !is_closed && !VOID.contains(&&*tag.name) {
            open.push(tag.name.clone());
        }
        tags.push(tag);
    }
    assert!(open.is_empty(), "not closed: {open:?}");
    tags
}

/// Parses a start tag, up to its `>` or `/>`.
fn tag(rest: &mut &str) -> Tag {
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '-';
    let name = |rest: &mut &str| {
        let end = rest.find(|c| !is_name(c)).expect("a name has an end");
        let (name, after) = rest.split_at(end);
        assert!(
            !name.is_empty(),
            "a name is missing before {:?}",
            &after[..after.len().min(40)]
        );
        *rest = after;
        name.to_string()
    };
    let mut tag = Tag {
        name: name(rest),
        attributes: BTreeMap::new(),
    };
    loop {
        *rest = rest.trim_start();
        if rest.starts_with(['>', '/']) {
            return tag;
        }
        let attribute = name(rest);
        let mut value = String::new();
        if let Some(quoted) = rest.strip_prefix("=\"") {
            let (text, after) = quoted.split_once('"').expect("a quote has an end");
            value = decoded(text);
            *rest = after;
        }
        let before = tag.attributes.insert(attribute.clone(), value);
        assert!(before.is_none(), "{attribute} stands twice in {}", tag.name);
    }
}

/// Decodes the HTML escapes in `text`.
pub fn decoded(text: &str) -> String {
    let text = text
        .replace("&lt;", "<")
        .replace("&gt;", ">")
        .replace("&quot;", "\"");
    text.replace("&#39;", "'").replace("&amp;", "&")
}
