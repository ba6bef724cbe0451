//! Compares a schema with the files in which it was pinned earlier, and updates those files if
//! `TEPUI_REWRITE` is set and the change is allowed.

use crate::Schema;
use std::fs;
use std::path::Path;

const REWRITE: &str = "TEPUI_REWRITE=1 cargo test --workspace --lib schema";

impl Schema {
    /// Checks this schema against the files in `directory`. With `TEPUI_REWRITE` set, an allowed
    /// change is written to them.
    ///
    /// # Panics
    /// When the change is not allowed, or the files are out of date.
    pub fn pin(&self, directory: &str) {
        let paths = ["schema.txt", "versions.txt"].map(|name| Path::new(directory).join(name));
        let old = (paths.each_ref()).map(|path| fs::read_to_string(path).unwrap_or_default());
        let versions = self
            .follows(&old[0], &old[1])
            .unwrap_or_else(|why| panic!("{}: {why}", paths[0].display()));
        for ((path, old), new) in paths.iter().zip(old).zip([self.to_string(), versions]) {
            if old != new {
                let rewrite = std::env::var_os("TEPUI_REWRITE");
                let shown = path.display();
                assert!(
                    rewrite.is_some(),
                    "{shown} is out of date: run\n  {REWRITE}"
                );
                fs::write(path, new).unwrap_or_else(|error| panic!("{shown}: {error}"));
            }
        }
    }

    /// Checks that this schema may replace the `pinned` one. Returns `versions` with a line for
    /// this schema's version.
    pub(crate) fn follows(&self, pinned: &str, versions: &str) -> Result<String, String> {
        if !pinned.is_empty() {
            self.extends(&Schema::parse(pinned)).map_err(|why| {
                format!("other builds would misread this one: {why}. Append a new entry instead")
            })?;
        } else if !versions.is_empty() {
            return Err("the file is missing, but builds have used it: restore it".into());
        }
        let Some(version) = self.version else {
            return Ok(String::new());
        };
        let numbers = versions
            .lines()
            .map(|line| line.split(' ').next()?.parse().ok());
        let numbers: Vec<u16> = (numbers.collect::<Option<_>>())
            .ok_or("a line of versions.txt does not begin with a version: restore the file")?;
        // Reject duplicate versions. They occur when two Git branches each add the next version and
        // are then merged.
        if !numbers.is_sorted_by(|one, next| one < next) {
            return Err("versions.txt has a version twice: give the later change a new one".into());
        }
        let line = format!("{version} {:08x}\n", self.checksum());
        match numbers.last() {
            Some(_) if versions.split_inclusive('\n').next_back() == Some(&line) => {
                Ok(versions.to_owned())
            }
            Some(last) if *last >= version => Err(format!(
                "version {last} already names another schema: increase the version, then run\n  \
                 {REWRITE}"
            )),
            _ => Ok(format!("{versions}{line}")),
        }
    }
}
