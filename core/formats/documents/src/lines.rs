//! Finds the line of a key in a JSON or YAML file, for messages.

use crate::yaml::{Node, Tree};

/// The positions of the definitions in a file.
pub struct Lines<'a> {
    tree: Tree<'a>,
    /// The node of each definition. A document that is a list has several.
    definitions: Vec<usize>,
}

impl<'a> Lines<'a> {
    /// Parses the text that [`crate::text`] returns. JSON is parsed as YAML, which includes nearly
    /// all of it. Returns `None` if that fails.
    #[must_use]
    pub fn of(text: &'a str) -> Option<Lines<'a>> {
        let tree = Tree::parse(text).ok()?;
        let mut definitions = Vec::new();
        for &root in &tree.documents {
            match &tree.nodes[root].0 {
                Node::Plain(text) if text.is_empty() => {}
                Node::List(items) => definitions.extend(items),
                _ => definitions.push(root),
            }
        }
        Some(Lines { tree, definitions })
    }

    /// The line, counting from 1, of `path` in the definition with this index. `path` is as in
    /// Marathon's errors: `/volumes(0)/size`. If the file has only the start of the path, returns
    /// the line of that.
    #[must_use]
    pub fn line(&self, definition: usize, path: &str) -> Option<usize> {
        let mut index = *self.definitions.get(definition)?;
        let mut line = self.tree.nodes[index].1.line();
        let mut rest = path;
        while let Some(step) = self.step(index, rest) {
            line = self.tree.nodes[step.label].1.line();
            index = step.value;
            rest = step.rest;
        }
        Some(line)
    }

    /// Follows the first part of `path` from the node `index`.
    fn step<'p>(&self, index: usize, path: &'p str) -> Option<Step<'p>> {
        let node = &self.tree.nodes[index].0;
        if let Some(rest) = path.strip_prefix('(') {
            let (number, rest) = rest.split_once(')')?;
            let value = match node {
                Node::List(items) => *items.get(number.parse::<usize>().ok()?)?,
                // Some lists can be written as their only item.
                _ => index,
            };
            return Some(Step {
                label: value,
                value,
                rest,
            });
        }
        let Node::Object(children) = node else {
            return None;
        };
        let path = path.strip_prefix('/')?;
        children.as_chunks().0.iter().find_map(|&[label, value]| {
            let (Node::Plain(key) | Node::Quoted(key)) = &self.tree.nodes[label].0 else {
                return None;
            };
            let rest = path.strip_prefix(&**key)?;
            let is_whole = rest.is_empty() || rest.starts_with(['/', '(']);
            is_whole.then_some(Step { label, value, rest })
        })
    }
}

/// One part of a path.
struct Step<'p> {
    /// The node whose line a message names: a key, or an item of a list.
    label: usize,
    value: usize,
    /// The parts of the path after this one.
    rest: &'p str,
}

#[cfg(test)]
mod tests {
    use super::Lines;

    #[test]
    fn a_path_has_a_line_in_yaml_and_in_json() {
        let yaml = "# web\r\nid: a\r\n---\r\n---\r\n- id: b\r\n- id: c\r\n  volumes:\r\n\
                    \x20   - x\r\n    - path: y\r\n      size: 1\r\n";
        let lines = Lines::of(yaml).unwrap();
        assert_eq!(lines.line(0, "/"), Some(2));
        assert_eq!(lines.line(2, "/volumes(1)/size"), Some(10));
        assert_eq!(lines.line(2, "/volumes(1)/absent"), Some(9));
        assert_eq!(lines.line(3, "/id"), None);
        let json = "{\n\t\"id\": \"a\",\n\t\"secrets\": {\n\t\t\"shop/db\":\n{}}\n}";
        assert_eq!(
            Lines::of(json).unwrap().line(0, "/secrets/shop/db/source"),
            Some(4)
        );
    }
}
