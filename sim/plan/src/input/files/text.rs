//! Reads the text of a file.

use crate::PlanError;
use std::fs;
use std::path::Path;

/// Reads a file of text.
///
/// # Errors
/// If the file cannot be read.
pub fn read_text(path: &Path) -> Result<String, PlanError> {
    let bytes = fs::read(path).map_err(|source| PlanError::file(path, source))?;
    String::from_utf8(bytes).map_err(|_| {
        let path = path.display();
        PlanError::Mismatch(format!(
            "{path}: this is no UTF-8: save it as 'CSV UTF-8', or convert it with iconv"
        ))
    })
}
