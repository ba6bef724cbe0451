//! Reports that answer the same question are published as sections of one page. Each report is
//! first written to a file of its own, and [`merge`] then moves it into its page.

use crate::commands::{Error, at};
use crate::{catalog, conditions, markdown};
use std::fs;
use std::path::Path;

/// A page with several reports.
struct Topic {
    /// The stem of the page's file. No report has this name.
    name: &'static str,
    question: &'static str,
    reports: &'static [&'static str],
}

const TOPICS: [Topic; 8] = [
    Topic {
        name: "starting-tasks",
        question: "How fast do tasks start, and what do they cost?",
        reports: &["containers", "launch-cost", "launch", "graphs"],
    },
    Topic {
        name: "large-clusters",
        question: "How much can masters and schedulers handle?",
        reports: &["tasks", "state", "schedulers", "append", "recording"],
    },
    Topic {
        name: "recovery",
        question: "How fast does a cluster recover?",
        reports: &["failover", "lost-host"],
    },
    Topic {
        name: "batch-work",
        question: "How well does batch work run, alone and beside services?",
        reports: &["queue-cost", "queue-waits", "colocation"],
    },
    Topic {
        name: "faults",
        question: "Does Tepui survive random faults and bad input?",
        reports: &["swarm", "soak", "kills", "fuzz"],
    },
    Topic {
        name: "simulator",
        question: "How fast and how realistic is the simulator?",
        reports: &["speed", "timings"],
    },
    Topic {
        name: "rehearsals",
        question: "Are rehearsals right, and how long do they take?",
        reports: &["predictions", "predictions-real", "rehearsal"],
    },
    Topic {
        name: "planner",
        question: "Which order of offers packs tasks best?",
        reports: &["agent-order"],
    },
];

/// The start of the line that precedes each report in a page.
const MARKER: &str = "<!-- report: ";

fn topic_of(report: &str) -> Option<&'static Topic> {
    TOPICS.iter().find(|topic| topic.reports.contains(&report))
}

fn read_file(directory: &Path, name: &str) -> Option<String> {
    fs::read_to_string(directory.join(format!("{name}.md"))).ok()
}

fn section(page: &str, report: &str) -> Option<String> {
    let start = format!("{report} -->\n");
    let text = page
        .split(MARKER)
        .find_map(|part| part.strip_prefix(&start))?;
    Some(format!("{}\n", text.trim()))
}

/// The latest text of a report, wherever it is.
pub(crate) fn read(directory: &Path, report: &str) -> Option<String> {
    if let Some(text) = read_file(directory, report) {
        return Some(text);
    }
    section(&read_file(directory, topic_of(report)?.name)?, report)
}

/// The link to a merged report with this text, from another page in the same directory.
pub(crate) fn link(report: &str, text: &str) -> String {
    match topic_of(report) {
        Some(topic) => format!(
            "{}.md#{}",
            topic.name,
            markdown::anchor(markdown::title(text))
        ),
        None => format!("{report}.md"),
    }
}

/// Moves the conditions of each new report into their file, and the report into its page. The other
/// sections stay as they are.
pub(crate) fn merge(directory: &Path) -> Result<(), Error> {
    for report in catalog::known() {
        if let Some(text) = read_file(directory, report.name)
            && let Some(text) = conditions::move_to_file(directory, report.name, &text)?
        {
            let file = directory.join(format!("{}.md", report.name));
            at(file.display(), fs::write(&file, text))?;
        }
    }
    for topic in &TOPICS {
        let previous = read_file(directory, topic.name).unwrap_or_default();
        let mut page = format!("# {}\n", topic.question);
        let mut moved = Vec::new();
        for report in topic.reports {
            let text = match read_file(directory, report) {
                Some(text) => {
                    moved.push(report);
                    Some(markdown::demoted(text.trim()))
                }
                None => section(&previous, report),
            };
            if let Some(text) = text {
                page += &format!("\n{MARKER}{report} -->\n\n{text}");
            }
        }
        if moved.is_empty() {
            continue;
        }
        // Replace the page in one step, because it is the only copy of its other sections.
        let file = directory.join(format!("{}.md", topic.name));
        let new = file.with_extension("new");
        at(new.display(), fs::write(&new, page))?;
        at(file.display(), fs::rename(new, &file))?;
        for report in moved {
            let file = directory.join(format!("{report}.md"));
            at(file.display(), fs::remove_file(&file))?;
        }
    }
    Ok(())
}

/// Deletes the pictures that no page shows, because a new report may have fewer than the previous.
pub(crate) fn remove_unused_pictures(directory: &Path) -> Result<(), Error> {
    let mut pages = String::new();
    let mut pictures = Vec::new();
    for file in at(directory.display(), fs::read_dir(directory))? {
        let name = file?.file_name().to_string_lossy().into_owned();
        if name.ends_with(".md") {
            pages += &at(&name, fs::read_to_string(directory.join(&name)))?;
        } else if name.ends_with(".svg") {
            pictures.push(name);
        }
    }
    for name in pictures {
        if !pages.contains(&format!("]({name})")) {
            at(&name, fs::remove_file(directory.join(&name)))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::REPORTS;

    #[test]
    fn a_new_report_replaces_only_its_own_section() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        for (report, text) in [("launch-cost", "# A"), ("launch", "# B"), ("launch", "# C")] {
            fs::write(directory.join(format!("{report}.md")), text).unwrap();
            merge(directory).unwrap();
        }
        assert_eq!(fs::read_dir(directory).unwrap().count(), 1);
        assert_eq!(read(directory, "launch-cost").unwrap(), "## A\n");
        assert_eq!(read(directory, "launch").unwrap(), "## C\n");
        assert_eq!(read(directory, "graphs"), None);
    }

    #[test]
    fn pages_consist_of_known_reports_and_hide_none() {
        let is_known = |name: &str| REPORTS.iter().any(|report| report.name == name);
        for topic in &TOPICS {
            assert!(!is_known(topic.name), "{}", topic.name);
            assert!(
                topic.reports.iter().all(|name| is_known(name)),
                "{}",
                topic.name
            );
        }
    }

    #[test]
    fn every_published_picture_is_shown_by_a_page() {
        let published = Path::new(env!("CARGO_MANIFEST_DIR")).join("published");
        let mut pages = String::new();
        let mut pictures = Vec::new();
        for file in fs::read_dir(&published).unwrap() {
            let name = file.unwrap().file_name().into_string().unwrap();
            if name.ends_with(".md") {
                pages += &fs::read_to_string(published.join(name)).unwrap();
            } else if !name.ends_with(".csv") {
                pictures.push(name);
            }
        }
        pictures.retain(|name| !pages.contains(&format!("]({name})")));
        assert_eq!(pictures, [""; 0]);
    }

    #[test]
    fn every_published_page_is_known() {
        let published = Path::new(env!("CARGO_MANIFEST_DIR")).join("published");
        for file in fs::read_dir(published).unwrap() {
            let file = file.unwrap().file_name().into_string().unwrap();
            let Some(name) = file.strip_suffix(".md") else {
                continue;
            };
            let is_topic = TOPICS.iter().any(|topic| topic.name == name);
            let is_report = catalog::known().any(|report| report.name == name);
            assert!(is_topic || is_report || name == "README", "{file}");
        }
    }
}
