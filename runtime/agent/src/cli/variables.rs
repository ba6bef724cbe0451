use std::collections::BTreeMap;

/// Environment variables, with their values by their names.
#[derive(Clone, Debug, Default)]
pub(crate) struct Variables(pub(super) BTreeMap<String, String>);

impl Variables {
    pub(super) fn parse(text: &str) -> Result<Variables, String> {
        let variables = serde_json::from_str(text);
        variables.map(Variables).map_err(|error| {
            format!(r#"{error}; expected a JSON object of strings, e.g. {{"LANG":"C.UTF-8"}}"#)
        })
    }
}
