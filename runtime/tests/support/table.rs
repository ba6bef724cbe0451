//! Tables in documents that tests write.

use std::fs;
use std::path::Path;

/// The text of one cell, escaped.
pub fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('\n', " ")
}

/// Compares the results of a test with a document. With `TEPUI_REWRITE=1` it writes the document.
pub fn kept(name: &str, found: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("docs/reference")
        .join(name);
    if std::env::var_os("TEPUI_REWRITE").is_some() {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, found).unwrap();
    }
    let kept = fs::read_to_string(&path).unwrap_or_default();
    let old = "is out of date: run with TEPUI_REWRITE=1 to regenerate it";
    assert_eq!(kept, found, "{} {old}", path.display());
}
