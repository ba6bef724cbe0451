//! Reads definitions from YAML.
//!
//! An unquoted value is interpreted according to the type that its key expects. So `1.10`, `0755`
//! and `no` stay strings in variables, labels and arguments. Serde cannot do that for a value that
//! may also be an object, so this module reads the parser's events directly.

mod tree;

pub(crate) use tree::{Node, Tree};

use crate::keys::{Kind, Type};
use crate::{SyntaxError, quoted, start};
use granit_parser::Marker;
use serde_json::{Map, Value};

pub(crate) const DEPTH_MAX: usize = 64;

/// The maximum number of bytes by which expanding aliases may enlarge a file.
pub(crate) const GROWTH_MAX: usize = 8 << 20;

const OVER_A_LIMIT: &str = "over a limit: 64 levels, or 8 MiB that aliases repeat";

/// The bytes that each value adds to the size of a document, in addition to its text.
pub(crate) const VALUE_BYTES: usize = 8;

const PLACEHOLDER: &str = "a placeholder of a template is not filled in";

pub(crate) fn error(at: Marker, why: &str) -> SyntaxError {
    SyntaxError::Yaml {
        line: at.line(),
        column: at.col() + 1,
        problem: why.to_owned(),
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
