//! Extracts what people read from sources and guides: comments, messages, names and paragraphs.

/// A comment, a string, a name or a paragraph.
#[derive(Debug, PartialEq, Eq)]
pub struct Passage {
    /// Where it starts, counting from 1.
    pub line: usize,
    /// Its words in lower case, separated by single spaces. Code in backticks, flags, placeholders
    /// and link targets are replaced by `§`.
    pub text: String,
}

/// Exempts a line, for a frozen name or a correct use of a word.
const ALLOW: &str = "words: allow";

fn without_allowed_lines(text: &str) -> String {
    let lines = text
        .lines()
        .map(|line| if line.contains(ALLOW) { "" } else { line });
    lines.collect::<Vec<_>>().join("\n")
}

/// Replaces each span from `open` to `close` by `§`.
fn mask(text: &str, open: &str, close: &str) -> String {
    let mut masked = String::new();
    let mut rest = text;
    while let Some((before, after_open)) = rest.split_once(open)
        && let Some((_, after_close)) = after_open.split_once(close)
    {
        masked.extend([before, "§"]);
        rest = after_close;
    }
    masked + rest
}

fn passage(line: usize, raw: &str) -> Passage {
    let mut text = raw.replace("```", " ").to_lowercase();
    for (open, close) in [("`", "`"), ("](", ")"), ("{", "}"), ("<", ">")] {
        text = mask(&text, open, close);
    }
    let words = text.split_whitespace();
    let words: Vec<&str> = words
        .map(|word| if word.contains("--") { "§" } else { word })
        .collect();
    Passage {
        line,
        text: words.join(" "),
    }
}

/// The paragraphs of a guide, a template or a table of keys.
pub fn paragraphs(text: &str) -> Vec<Passage> {
    let mut line = 1;
    let mut passages = Vec::new();
    for paragraph in without_allowed_lines(text).split("\n\n") {
        passages.push(passage(line, paragraph));
        line += paragraph.matches('\n').count() + 2;
    }
    passages
}

/// The comments of a YAML file.
pub fn yaml_comments(text: &str) -> Vec<Passage> {
    let text = without_allowed_lines(text);
    let comments = text
        .lines()
        .map(|line| line.split_once("# ").map_or("", |(_, rest)| rest));
    paragraphs(&comments.collect::<Vec<_>>().join("\n"))
}

/// What people read in a Rust file.
#[derive(Default)]
pub struct RustProse {
    pub comments: Vec<Passage>,
    /// Strings with a space. Those without one are keys, which cannot change.
    pub messages: Vec<Passage>,
    /// Identifiers, split into their words.
    pub names: Vec<Passage>,
}

/// The length of the comment at the start of `rest`, with the comment lines that follow it.
fn comment_length(rest: &str) -> usize {
    let lines = rest.split_inclusive('\n');
    lines
        .take_while(|line| line.trim_start().starts_with("//"))
        .map(str::len)
        .sum()
}

/// The length of the string or character literal at the start of `rest`, if there is one.
fn literal_length(rest: &str) -> Option<usize> {
    if let Some(raw) = rest.strip_prefix("br").or(rest.strip_prefix('r')) {
        let content = raw.trim_start_matches('#').strip_prefix('"')?;
        let close = format!("\"{}", &raw[..raw.len() - content.len() - 1]);
        return Some(rest.len() - content.len() + content.find(&close)? + close.len());
    }
    let mut chars = rest.char_indices();
    let (_, quote) = chars.next().filter(|(_, first)| "\"'".contains(*first))?;
    let mut next_two = rest.chars().skip(1);
    let is_lifetime =
        quote == '\'' && next_two.next() != Some('\\') && next_two.next() != Some('\'');
    if is_lifetime {
        return None;
    }
    while let Some((at, character)) = chars.next() {
        if character == '\\' {
            chars.next();
        } else if character == quote {
            return Some(at + 1);
        }
    }
    None
}

/// Splits `snake_case` and `CamelCase`.
fn words_of_name(name: &str) -> String {
    let mut words = String::new();
    let mut previous = '_';
    for character in name.chars() {
        if character.is_uppercase() && previous.is_lowercase() {
            words.push(' ');
        }
        words.push(if character == '_' { ' ' } else { character });
        previous = character;
    }
    words
}

pub fn rust(text: &str) -> RustProse {
    let text = without_allowed_lines(text);
    let mut prose = RustProse::default();
    let mut rest = text.as_str();
    let mut line = 1;
    let is_in_name = |character: char| character.is_alphanumeric() || character == '_';
    while let Some(first) = rest.chars().next() {
        let length;
        if rest.starts_with("//") {
            length = comment_length(rest);
            let lines = rest[..length]
                .lines()
                .map(|one| one.trim_start_matches([' ', '/', '!']));
            prose
                .comments
                .push(passage(line, &lines.collect::<Vec<_>>().join(" ")));
        } else if let Some(literal) = literal_length(rest) {
            length = literal;
            let content = rest[..length].replace("\\\n", "").replace("\\n", " ");
            if rest[..length].contains(' ') {
                prose
                    .messages
                    .push(passage(line, content.trim_matches('"')));
            }
        } else if is_in_name(first) {
            length = rest.find(|next| !is_in_name(next)).unwrap_or(rest.len());
            prose.names.push(Passage {
                line,
                text: words_of_name(&rest[..length]).to_lowercase(),
            });
        } else {
            length = first.len_utf8();
        }
        line += rest[..length].matches('\n').count();
        rest = &rest[length..];
    }
    prose
}

#[test]
fn comments_messages_and_names_are_told_apart() {
    let source =
        "/// A `b`\n/// c.\nfn dE<'f>() { g('\"', \"h {i} \\\n  --j\", r#\"k\"l m\"#, \"n\"); }";
    let prose = rust(source);
    let texts = |passages: &[Passage]| passages.iter().map(|one| one.text.clone()).collect();
    let [comments, messages, names]: [Vec<String>; 3] = [
        texts(&prose.comments),
        texts(&prose.messages),
        texts(&prose.names),
    ];
    assert_eq!(comments, ["a § c."]);
    assert_eq!(messages, ["h § §", "r#\"k\"l m\"#"]);
    assert_eq!(names, ["fn", "d e", "f", "g"]);
    assert_eq!(prose.messages[1].line, 4);
}
