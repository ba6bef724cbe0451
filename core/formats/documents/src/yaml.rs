//! Reads definitions from YAML.
//!
//! An unquoted value is interpreted according to the type that its key expects. So `1.10`, `0755`
//! and `no` stay strings in variables, labels and arguments. Serde cannot do that for a value that
//! may also be an object, so this module reads the parser's events directly.

use crate::keys::{Kind, Type};
use crate::located::MergeTag;
use crate::{SyntaxError, quoted, start};
use granit_parser::{Event, Marker, Parser, ScanError};
use serde_json::{Map, Value};
use std::borrow::Cow;
use std::collections::BTreeMap;

pub(crate) const DEPTH_MAX: usize = 64;

/// The maximum number of bytes by which expanding aliases may enlarge a file.
pub(crate) const GROWTH_MAX: usize = 8 << 20;

const OVER_A_LIMIT: &str = "over a limit: 64 levels, or 8 MiB that aliases repeat";

/// The bytes that each value adds to the size of a document, in addition to its text.
pub(crate) const VALUE_BYTES: usize = 8;

const PLACEHOLDER: &str = "a placeholder of a template is not filled in";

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

pub(crate) fn error(at: Marker, why: &str) -> SyntaxError {
    SyntaxError::Yaml {
        line: at.line(),
        column: at.col() + 1,
        problem: why.to_owned(),
    }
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

/// Parses YAML text, and returns one value for each of its non-empty documents.
///
/// # Errors
/// If the text is invalid. The error has the line and the column of the first mistake.
pub fn read_yaml(text: &str) -> Result<Vec<Value>, SyntaxError> {
    let tree = Tree::parse(text)?;
    let mut reader = Reader {
        tree: &tree,
        bytes_left: GROWTH_MAX + VALUE_BYTES * text.len(),
    };
    let mut documents = Vec::new();
    for &root in &tree.documents {
        documents.push(match &tree.nodes[root] {
            (Node::Plain(text), _) if text.is_empty() => continue,
            (Node::Object(_), _) => reader.definition(root)?,
            (Node::List(items), _) => {
                let items = items.iter().map(|item| reader.definition(*item));
                items.collect::<Result<_, _>>()?
            }
            (_, at) => return Err(error(*at, "expected keys, as in `id: /web`")),
        });
    }
    Ok(documents)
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

struct Reader<'t, 'a> {
    tree: &'t Tree<'a>,
    bytes_left: usize,
}

impl Reader<'_, '_> {
    fn definition(&mut self, index: usize) -> Result<Value, SyntaxError> {
        // Read the document once without types to find out which kind of definition it is. The keys
        // that decide this may come from a YAML merge (`<<`).
        let bytes_left = self.bytes_left;
        let untyped = self.value(index, Type::ANY, 0)?;
        self.bytes_left = bytes_left;
        let mut definition = self.value(index, Type::of(Kind::of(&untyped)), 0)?;
        quoted::unquote(&mut definition);
        Ok(definition)
    }

    fn value(&mut self, index: usize, of: Type, depth: usize) -> Result<Value, SyntaxError> {
        let (node, at) = &self.tree.nodes[index];
        let bytes = match node {
            Node::Quoted(text) | Node::Plain(text) => text.len(),
            _ => 0,
        };
        // Enforce the limits on size and depth. They also stop the endless expansion of an alias
        // that is inside its own anchor.
        let size = VALUE_BYTES + bytes;
        if size > self.bytes_left || depth > DEPTH_MAX {
            return Err(error(*at, OVER_A_LIMIT));
        }
        self.bytes_left -= size;
        match node {
            Node::Quoted(text) => Ok(Value::from(&**text)),
            Node::Plain(text) => plain(text, of).map_err(|why| error(*at, &why)),
            Node::List(items) => {
                let of = of.item().unwrap_or(Type::ANY);
                let items = items.iter().map(|item| self.member(*item, of, depth + 1));
                items.collect()
            }
            Node::Object(children) => self.object(children, of, depth + 1).map(Value::from),
        }
    }

    /// Reads an item of a list, or an entry of an object with any keys. Null has no meaning there,
    /// so `null` and `~` are read as strings where a string is allowed.
    fn member(&mut self, index: usize, of: Type, depth: usize) -> Result<Value, SyntaxError> {
        let value = self.value(index, of, depth)?;
        Ok(match &self.tree.nodes[index].0 {
            Node::Plain(text) if of.allows("text") => (&**text).into(),
            _ => value,
        })
    }

    fn object(
        &mut self,
        children: &[usize],
        of: Type,
        depth: usize,
    ) -> Result<Map<String, Value>, SyntaxError> {
        let mut own = Map::new();
        let mut merged = Vec::new();
        for &[key, index] in children.as_chunks().0 {
            let (node, at) = &self.tree.nodes[key];
            if matches!(node, Node::Plain(text) if text == "<<") {
                if !merged.is_empty() {
                    return Err(error(
                        *at,
                        "<< is repeated: write it once, as `<<: [*a, *b]`",
                    ));
                }
                match &self.tree.nodes[index].0 {
                    Node::List(several) => merged.extend(several),
                    _ => merged.push(index),
                }
                continue;
            }
            let Value::String(name) = self.member(key, Type("text"), depth)? else {
                return Err(error(
                    *at,
                    &format!("a key must be a string, or {PLACEHOLDER}"),
                ));
            };
            let inner = of.of_key(&name).unwrap_or(Type::ANY);
            let value = match of.entry().is_some() || name == "value" {
                true => self.member(index, inner, depth),
                false => self.value(index, inner, depth),
            };
            if own.contains_key(&name) {
                let why = format!("the key {} is repeated: write it once", start(&name, 40));
                return Err(error(*at, &why));
            }
            own.insert(name, value?);
        }
        for index in merged {
            let Value::Object(keys) = self.value(index, of, depth)? else {
                let why = "<< needs keys to merge, as in `<<: *defaults`";
                return Err(error(self.tree.nodes[index].1, why));
            };
            for (name, value) in keys {
                own.entry(name).or_insert(value);
            }
        }
        Ok(own)
    }
}

/// Converts an unquoted YAML scalar to JSON. The expected type `of` decides whether it becomes a
/// number, a boolean or a string.
fn plain(text: &str, of: Type) -> Result<Value, String> {
    let allows = |name: &str| of.allows(name);
    let is_number = of.is_number();
    let is_text = allows("text") || of.alternatives().any(|own| own.starts_with('='));
    let number = quoted::number(text);
    Ok(match (text.to_lowercase().as_str(), number) {
        ("" | "~" | "null", _) => Value::Null,
        (_, Some(number)) if is_number || !is_text && !allows("flag") => number.into(),
        ("true" | "yes" | "on", _) if allows("flag") => true.into(),
        ("false" | "no" | "off", _) if allows("flag") => false.into(),
        // The reader of definitions converts the unit of an amount.
        _ if is_text || allows("amount") => text.into(),
        _ if is_number || allows("flag") => {
            let why = match () {
                () if text.starts_with(['$', '<']) => PLACEHOLDER,
                () if is_number => "write a number such as 2 or 0.5, without a unit or commas",
                () => "write true or false",
            };
            return Err(format!("{} is invalid: {why}", start(text, 40)));
        }
        (word @ ("true" | "false"), _) => (word == "true").into(),
        _ => text.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::read_yaml;
    use serde_json::json;

    #[test]
    fn the_key_decides_what_a_value_means() {
        let text = "\
id: 7
cmd: true
'user' : # the default
# Half of one.
cpus: .5
requirePorts: yes
args: [1.0, null]
constraints: [[rack, GROUP_BY, 2]]
env: &env { A: on, B: 1.10, C: 0755, D: , E: ~, F: { secret: 1 }, 1e3: 12345678901234567890 }
labels: { <<: *env, A: no, F: !!str 2 }
---
---
name: 2030
on: any
mem: 64
retryDelay: PT5S
environmentVariables: [{ name: N, value: 007 }, { name: M, value: null }]
";
        let mut env = json!({
            "A": "on", "B": "1.10", "C": "0755", "D": "", "E": "~", "F": { "secret": "1" },
            "1e3": "12345678901234567890",
        });
        let mut app = json!({
            "id": "7", "cmd": "true", "user": null, "cpus": 0.5, "requirePorts": true,
            "args": ["1.0", "null"], "constraints": [["rack", "GROUP_BY", "2"]], "env": env,
        });
        (env["A"], env["F"]) = (json!("no"), json!("2"));
        app["labels"] = env;
        let variables = json!([{ "name": "N", "value": "007" }, { "name": "M", "value": "null" }]);
        let job = json!({
            "name": "2030", "on": "any", "mem": 64, "retryDelay": "PT5S",
            "environmentVariables": variables,
        });
        assert_eq!(read_yaml(text), Ok(vec![app, job]));
    }

    #[test]
    fn a_single_item_of_a_list_has_the_type_of_the_items() {
        let text = "\u{feff}id: web\r\n\
                    publish: { domain: a.example, port: 80, tls: off, redirectToHttps: no }\r\n\
                    allowFrom: 2030 # a group\r\n\
                    ---\r\n\
                    id: web\r\n\
                    publish:\r\n\
                    - a.example  \r\n\
                    - { domain: b.example, port: http, tls: none, shareWith: [7] }\r\n";
        let site = json!({
            "domain": "a.example", "port": 80, "tls": false, "redirectToHttps": false,
        });
        let other = json!({
            "domain": "b.example", "port": "http", "tls": "none", "shareWith": ["7"],
        });
        let apps = vec![
            json!({ "id": "web", "publish": site, "allowFrom": "2030" }),
            json!({ "id": "web", "publish": ["a.example", other] }),
        ];
        assert_eq!(crate::read(text.as_bytes()).as_ref(), Ok(&apps));
        for app in &apps {
            assert_eq!(crate::unknown_keys(crate::Kind::App, app), None);
        }
    }

    #[test]
    fn quotes_around_a_number_or_a_boolean_change_nothing() {
        let wanted = json!({
            "id": "1", "mem": 128, "disk": "1Gi", "instances": 2, "tty": true,
            "env": { "A": "1" }, "healthChecks": [{ "intervalSeconds": 0.5 }],
        });
        let text = r#"{
            "id": "1", "mem": "128", "disk": "1Gi", "instances": " 2", "tty": "True",
            "env": { "A": "1" }, "healthChecks": [{ "intervalSeconds": "0.5" }]
        }"#;
        for text in [text.to_owned(), format!("---\n{text}")] {
            assert_eq!(crate::read(text.as_bytes()), Ok(vec![wanted.clone()]));
        }
    }

    #[test]
    fn an_error_names_its_place() {
        let level = |n: usize| format!("k{}: &k{0} [{}]\n", n + 1, format!("*k{n}, ").repeat(9));
        let bomb = format!(
            "k0: &k0 {}\n{}",
            "x".repeat(999),
            String::from_iter((0..12).map(level))
        );
        for (text, wanted) in [
            ("id: a\ngpus: 1,5", "line 2 column 7: 1,5 is invalid"),
            ("id: a\ngpus: .inf", "line 2 column 7: .inf is invalid"),
            ("id: a\ngpus: ${GPUS}", "placeholder"),
            ("x-a: &a {A: 1}\n---\nid: a\nenv: *a", "past a line ---"),
            ("id: a\nmem: {{ mem }}", "placeholder"),
            ("id: a\ntty: 1", "write true or false"),
            ("id: a\nid: b", "line 2 column 1: the key id is repeated"),
            ("id: a\ncmd: echo a: b", "line 2 column"),
            ("id: a\ncmd: ! test -f x", "line 2 column 6: tags"),
            ("id:\u{a0}a\ncmd: b", "Line 1 has a no-break space"),
            ("id: *none", "line 1 column 5"),
            ("id: a\nenv:\n\tA: b\n", "Indent with spaces"),
            ("id: a\nmem:512\ncpus: 1\n", "a space after a key"),
            ("id: a\ncmd: echo a: b", "in quotes"),
            ("```yaml\nid: a\n```", "Markdown"),
            ("name: a\nschedule: @daily", "in quotes"),
            ("name: a\nschedule: */5 * * * *", "in quotes"),
            ("name: a\nschedule: * * * * *", "in quotes"),
            (
                "id: é\nlabels: {A: a,b}",
                "line 2 column 15: this key has no value",
            ),
            (
                "id: a\nenv: {A:1, B: 2}",
                "line 2 column 7: this key has no value",
            ),
            ("<<: {id: a}\n<<: {id: b}", "<< is repeated"),
            ("id: a\n<<: 1", "needs keys"),
            ("words", "expected keys"),
            ("id: &a [*a]", "line 1"),
            (&bomb, "over a limit"),
        ] {
            let error = read_yaml(text).unwrap_err().to_string();
            assert!(error.contains(wanted), "{text}: {error}");
        }
    }
}
