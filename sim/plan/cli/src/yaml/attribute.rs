//! The values of an attribute of machines: one for all, or a list that is assigned in turn.

use serde::de::value::SeqAccessDeserializer;
use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Visitor};
use serde_saphyr::Spanned;
use std::fmt;

#[derive(Debug)]
pub(super) enum Values {
    Texts(Vec<String>),
    /// A number or a boolean. The parser's value is of no use, because `1.10` is not the attribute
    /// `1.1`.
    Converted,
}

/// The values as they are written in `file`, the text from which they were parsed.
pub(super) fn written<'a>(values: &'a Spanned<Values>, file: &'a str) -> Vec<&'a str> {
    match &values.value {
        Values::Texts(texts) => texts.iter().map(String::as_str).collect(),
        Values::Converted => {
            let span = values.defined.span();
            let bytes = span.byte_offset().zip(span.byte_len());
            let (start, length) = bytes.expect("the file is a string of less than 4 GiB");
            vec![&file[start as usize..][..length as usize]]
        }
    }
}

impl<'de> Deserialize<'de> for Values {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Values, D::Error> {
        deserializer.deserialize_any(ValuesVisitor)
    }
}

struct ValuesVisitor;

impl<'de> Visitor<'de> for ValuesVisitor {
    type Value = Values;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value, or a list of values")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Values, E> {
        Ok(Values::Texts(vec![text.to_owned()]))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Values, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(list)).map(Values::Texts)
    }

    fn visit_bool<E: Error>(self, _: bool) -> Result<Values, E> {
        Ok(Values::Converted)
    }

    fn visit_i64<E: Error>(self, _: i64) -> Result<Values, E> {
        Ok(Values::Converted)
    }

    fn visit_u64<E: Error>(self, _: u64) -> Result<Values, E> {
        Ok(Values::Converted)
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<Values, E> {
        Ok(Values::Converted)
    }
}

#[cfg(test)]
mod tests {
    use tepui_core::placement::Policy;

    #[test]
    fn numbers_and_booleans_stay_as_they_are_written() {
        let text = "# größe\n\
                    machines:\n\
                    - name: a\n  count: 2\n  resources: cpus:1;mem:1\n  attributes:\n    \
                    { zone: 1, os: &os 22.10, same: *os, ssd: yes, rack: [01, 1.50], row: r }";
        let given = crate::yaml::cluster::parse("f", text, Policy::FirstFit).unwrap();
        for (machine, rack) in given.snapshot.machines.iter().zip(["01", "1.50"]) {
            let names = ["zone", "os", "same", "ssd", "rack", "row"];
            let found = names.map(|name| machine.attributes[name].as_str());
            assert_eq!(found, ["1", "22.10", "22.10", "yes", rack, "r"]);
        }
    }
}
