//! Formats metrics in Prometheus' text format.

use std::fmt::Display;

/// The lines before the samples of a metric. `kind` is `counter`, `gauge` or `histogram`.
#[must_use]
pub fn head(name: &str, kind: &str, help: Option<&str>) -> String {
    let help = help.map(|help| format!("# HELP {name} {help}\n"));
    format!("{}# TYPE {name} {kind}\n", help.unwrap_or_default())
}

/// The line of one sample. The values of labels may contain any text.
#[must_use]
pub fn sample(name: &str, labels: &[(&str, &str)], value: &dyn Display) -> String {
    if labels.is_empty() {
        return format!("{name} {value}\n");
    }
    let label = |(label, text): &(&str, &str)| {
        let text = text.replace('\\', r"\\").replace('"', "\\\"");
        format!("{label}=\"{}\"", text.replace('\n', r"\n"))
    };
    let labels: Vec<String> = labels.iter().map(label).collect();
    format!("{name}{{{}}} {value}\n", labels.join(","))
}

#[test]
fn a_label_cannot_add_labels_or_lines() {
    let line = sample("a", &[("b", "\",c=\"\n\\"), ("d", "e")], &0.5);
    assert_eq!(line, concat!(r#"a{b="\",c=\"\n\\",d="e"} 0.5"#, "\n"));
    assert_eq!(head("a", "gauge", None), "# TYPE a gauge\n");
    assert_eq!(
        head("a", "gauge", Some("B.")),
        "# HELP a B.\n# TYPE a gauge\n"
    );
}
