//! Label selectors, such as `env==prod, tier in (web, api), canary`.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

/// A label selector: a list of conditions that an app's labels must all satisfy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selector(Vec<Condition>);

/// One condition of a label selector: the label must exist, and its value must be among `values` if
/// `is_listed` is set, or not among them otherwise.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Condition {
    label: String,
    values: Vec<String>,
    is_listed: bool,
}

impl Selector {
    pub(crate) fn parse(text: &str) -> Result<Selector, String> {
        let mut parser = Parser(text.chars().peekable());
        let mut conditions = Vec::new();
        if parser.peek().is_some() {
            conditions.push(parser.condition()?);
        }
        while parser.peek().is_some() {
            parser.expect(',')?;
            conditions.push(parser.condition()?);
        }
        Ok(Selector(conditions))
    }

    pub fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        self.0.iter().all(|condition| {
            let value = labels.get(&condition.label);
            value.is_some_and(|value| condition.values.contains(value) == condition.is_listed)
        })
    }
}

struct Parser<'a>(Peekable<Chars<'a>>);

impl Parser<'_> {
    fn condition(&mut self) -> Result<Condition, String> {
        let label = self.word()?;
        let (values, is_listed) = match self.peek() {
            None | Some(',') => (Vec::new(), false),
            Some(sign @ ('=' | '!')) => {
                self.0.next();
                self.expect('=')?;
                (vec![self.word()?], sign == '=')
            }
            Some(_) => match self.word()?.as_str() {
                "in" => (self.list()?, true),
                "notin" => (self.list()?, false),
                other => return Err(format!("expected ==, !=, in or notin, found '{other}'")),
            },
        };
        Ok(Condition {
            label,
            values,
            is_listed,
        })
    }

    fn list(&mut self) -> Result<Vec<String>, String> {
        self.expect('(')?;
        let mut values = vec![self.word()?];
        while self.peek() == Some(',') {
            self.0.next();
            values.push(self.word()?);
        }
        self.expect(')')?;
        Ok(values)
    }

    fn word(&mut self) -> Result<String, String> {
        self.peek();
        let is_part = |c: &char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-' | '\\');
        let mut word = String::new();
        while let Some(c) = self.0.next_if(is_part) {
            match c {
                '\\' => word.push(self.0.next().ok_or("the text ends with a backslash")?),
                _ => word.push(c),
            }
        }
        match word.is_empty() {
            true => Err(self.unexpected("a label or a value")),
            false => Ok(word),
        }
    }

    fn expect(&mut self, sign: char) -> Result<(), String> {
        if self.peek() != Some(sign) {
            return Err(self.unexpected(&format!("'{sign}'")));
        }
        self.0.next();
        Ok(())
    }

    fn unexpected(&mut self, expected: &str) -> String {
        match self.peek() {
            None => format!("expected {expected}, found the end"),
            Some(c) => format!(
                "expected {expected}, found '{c}'; write a backslash before special characters"
            ),
        }
    }

    /// The next character after any spaces.
    fn peek(&mut self) -> Option<char> {
        while self.0.next_if(|c| c.is_whitespace()).is_some() {}
        self.0.peek().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selectors_match_as_in_marathon() {
        let labels = [("env", "prod"), ("a b", "x/y")];
        let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let labels = BTreeMap::from(labels);
        let matches = |text| Selector::parse(text).unwrap().matches(&labels);
        for text in ["", "env", "env==prod", "env != dev", r"a\ b==x\/y, env"] {
            assert!(matches(text), "{text}");
        }
        assert!(matches("env in (dev, prod),env notin(test)"));
        // Even a negated condition fails if the label does not exist.
        for text in ["tier", "tier!=web", "tier notin (a)", "env,env==dev"] {
            assert!(!matches(text), "{text}");
        }
        for text in [
            "env=prod",
            "env in prod",
            "env in (a",
            ",",
            "a,",
            "a\\",
            "a b",
        ] {
            assert!(Selector::parse(text).is_err(), "{text}");
        }
    }
}
