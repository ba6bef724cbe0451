//! Parses YAML into a tree of nodes with their places, and explains the parser's errors.

use super::{DEPTH_MAX, GROWTH_MAX, OVER_A_LIMIT, PLACEHOLDER, VALUE_BYTES, error};
use crate::SyntaxError;
use crate::located::MergeTag;
use granit_parser::{Event, Marker, Parser, ScanError};
use std::borrow::Cow;
use std::collections::BTreeMap;

pub(crate) enum Node<'a> {
    /// A value that is quoted, or a block of lines.
    Quoted(Cow<'a, str>),
    Plain(Cow<'a, str>),
    /// A YAML list. Contains the indexes of its elements in the tree's `nodes`.
    List(Vec<usize>),
    /// Indexes of nodes, alternating between keys and values.
    Object(Vec<usize>),
}

pub(crate) struct Tree<'a> {
    pub nodes: Vec<(Node<'a>, Marker)>,
    pub documents: Vec<usize>,
    /// The tags of Compose, by the indexes of their nodes.
    pub tags: BTreeMap<usize, MergeTag>,
}

fn no_value(text: &str, key: Marker) -> SyntaxError {
    let line = text.lines().nth(key.line().saturating_sub(1));
    let why = match line.is_some_and(|line| line.contains("{{")) {
        true => PLACEHOLDER,
        false => {
            "this key has no value: put a string with commas in quotes, write decimals with a \
             point, and put a space after a colon"
        }
    };
    error(key, why)
}

/// The parser's message, with a hint if the probable cause is hard to see in an editor.
fn cause(text: &str, why: &ScanError) -> String {
    let before = text.lines().take(why.marker().line()).enumerate();
    match before.filter(|(_, line)| line.contains('\u{a0}')).last() {
        Some((index, _)) => format!("{}. Line {} has a no-break space", why.info(), index + 1),
        None if ["anchor", "alias"]
            .iter()
            .any(|word| why.info().contains(word)) =>
        {
            let advice = alias_advice(text, *why.marker());
            format!("{}. {advice}", why.info())
        }
        None => with_advice(why.info()),
    }
}

/// Adds to the parser's messages about common mistakes how to fix them.
fn with_advice(message: String) -> String {
    const ADVICE: [(&str, &str); 5] = [
        (
            "unexpected character: ``",
            "Remove Markdown's ``` lines, and put a string that starts with ` in quotes",
        ),
        ("tabs disallowed", "Indent with spaces"),
        ("simple key expected", "Put a colon and a space after a key"),
        (
            "mapping values are not allowed",
            "Check the indentation, and put a string that contains \": \" in quotes",
        ),
        (
            "unexpected character",
            "Put a string that starts with this character in quotes",
        ),
    ];
    match ADVICE.iter().find(|(start, _)| message.starts_with(start)) {
        Some((_, advice)) => format!("{message}. {advice}"),
        None => message,
    }
}

/// What to do about the alias at `at`, which has no anchor.
fn alias_advice(text: &str, at: Marker) -> &'static str {
    let index = at.line().saturating_sub(1);
    let line = text.lines().nth(index).unwrap_or_default();
    let rest = line.chars().skip(at.col()).skip_while(|c| *c == '*');
    let name: String = rest
        .take_while(|c| c.is_alphanumeric() || "-_".contains(*c))
        .collect();
    let anchor = format!("&{name}");
    let mut since_anchor = text
        .lines()
        .take(index)
        .skip_while(|line| !line.contains(&anchor));
    if !name.is_empty() && since_anchor.any(|line| line.starts_with("---")) {
        "An anchor does not reach past a line ---: define it in this document too"
    } else {
        "Put a string that starts with * in quotes"
    }
}

impl<'a> Tree<'a> {
    pub fn parse(text: &'a str) -> Result<Tree<'a>, SyntaxError> {
        Tree::parse_as(text, false)
    }

    /// With `is_compose`, accepts Compose's tags, and keys without values.
    pub fn parse_as(text: &'a str, is_compose: bool) -> Result<Tree<'a>, SyntaxError> {
        let mut tags = BTreeMap::new();
        let mut nodes = Vec::new();
        let mut documents = Vec::new();
        let mut open = Vec::<usize>::new();
        let mut anchors = BTreeMap::new();
        let mut growth = Growth::new(text);
        // The text that follows the most recently parsed value.
        let mut rest = "";
        for event in Parser::new_from_str(text) {
            let (event, span) = event.map_err(|why| error(*why.marker(), &cause(text, &why)))?;
            let index = nodes.len();
            let anchor = event.anchor_id();
            let alias = event.alias_id();
            let mut is_text = event.tag().map(|tag| tag.is_yaml_core_schema_tag("str"));
            let name = event.tag().filter(|_| is_compose).map(ToString::to_string);
            if let Some(tag) = name.as_deref().and_then(MergeTag::named) {
                tags.insert(index, tag);
                is_text = None;
            }
            if is_text == Some(false) {
                let why = "tags are not supported: put a string that starts with ! in quotes";
                return Err(error(span.tag_start().unwrap_or(span.start), why));
            }
            let before = rest;
            if matches!(event, Event::Scalar { .. } | Event::Alias { .. }) {
                let after = span.end.byte_offset().and_then(|at| text.get(at..));
                rest = after.unwrap_or(":");
            }
            let node = match event {
                Event::Scalar { value, style, .. } if style.is_plain() && is_text.is_none() => {
                    let is_missing = style.is_omitted();
                    let parent = open.last().map(|parent| &nodes[*parent]);
                    // In `{A: a,b}`, YAML reads `b` as another key, and not as part of the value.
                    if let Some((Node::Object(children), _)) = parent
                        && let (true, [.., key]) = (children.len() % 2 == 1, &children[..])
                        && is_missing
                        && !is_compose
                        && !before.trim_start().starts_with(':')
                    {
                        return Err(no_value(text, nodes[*key].1));
                    }
                    Some(Node::Plain(if is_missing { "".into() } else { value }))
                }
                Event::Scalar { value, .. } => Some(Node::Quoted(value)),
                Event::SequenceStart { .. } => Some(Node::List(Vec::new())),
                Event::MappingStart { .. } => Some(Node::Object(Vec::new())),
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                    open.pop();
                    continue;
                }
                Event::Alias { .. } | Event::UnresolvedAlias { .. } => None,
                _ => continue,
            };
            let child = match &node {
                Some(_) => Some(index),
                None => alias.and_then(|id| anchors.get(&id).copied()),
            };
            let child = child.ok_or_else(|| {
                let advice = alias_advice(text, span.start);
                error(span.start, &format!("this alias has no anchor. {advice}"))
            })?;
            match open.last().map(|parent| &mut nodes[*parent]) {
                Some((Node::List(children) | Node::Object(children), _)) => children.push(child),
                _ => documents.push(child),
            }
            if node.is_none() && !growth.add_alias(&nodes, child) {
                return Err(error(span.start, OVER_A_LIMIT));
            }
            if matches!(node, Some(Node::List(_) | Node::Object(_))) {
                open.push(index);
            }
            anchors.extend(anchor.map(|id| (id, child)));
            nodes.extend(node.map(|node| (node, span.start)));
        }
        Ok(Tree {
            nodes,
            documents,
            tags,
        })
    }
}

/// Counts what aliases repeat without expanding them, so that a small file cannot cost much time.
struct Growth {
    /// The expanded size of each node that an alias has needed.
    sizes: BTreeMap<usize, usize>,
    bytes_left: usize,
}

impl Growth {
    fn new(text: &str) -> Growth {
        Growth {
            sizes: BTreeMap::new(),
            // Never less than what the readers allow.
            bytes_left: GROWTH_MAX + text.len() * (VALUE_BYTES + 1),
        }
    }

    /// Returns whether the aliases are still within the limit.
    fn add_alias(&mut self, nodes: &[(Node<'_>, Marker)], target: usize) -> bool {
        let size = self.size(nodes, target, 0);
        self.bytes_left = self.bytes_left.saturating_sub(size);
        self.bytes_left > 0
    }

    fn size(&mut self, nodes: &[(Node<'_>, Marker)], index: usize, depth: usize) -> usize {
        if let Some(size) = self.sizes.get(&index) {
            return *size;
        }
        let mut size = VALUE_BYTES;
        match &nodes[index].0 {
            // Only the readers tell a node that is too deep, or that contains itself.
            _ if depth > DEPTH_MAX => {}
            Node::Quoted(text) | Node::Plain(text) => size += text.len(),
            Node::List(children) | Node::Object(children) => {
                self.sizes.insert(index, size);
                for child in children {
                    size = size.saturating_add(self.size(nodes, *child, depth + 1));
                }
            }
        }
        self.sizes.insert(index, size);
        size
    }
}
