//! The made-up scheduler's answers about releases.

use crate::schedulers::releases::{Difference, ListReleases, Release, ReleasedImage, Releases};
use crate::time::Moment;

const PROJECT: &str = "/shop";

fn release(number: u32, at: &str, message: &str) -> Release {
    let apps = vec![String::from("/shop/web")];
    Release {
        project: PROJECT.into(),
        number,
        at: Moment::parse(at).expect("it is a time"),
        author: Some("ci".into()),
        message: message.into(),
        state: "succeeded".into(),
        version: Some(at.into()),
        images: vec![ReleasedImage {
            name: format!("shop/web:{number}"),
            digest: format!("sha256:{number:064x}"),
            apps: apps.clone(),
        }],
        apps,
        since: number.checked_sub(1).filter(|earlier| *earlier > 0),
        differences: vec![Difference {
            name: "/shop/web".into(),
            text: match number {
                1 => "added".into(),
                _ => format!("image shop/web:{} → shop/web:{number}", number - 1),
            },
        }],
        ..Release::default()
    }
}

pub(super) fn list(question: &ListReleases) -> Option<Releases> {
    let mut items = vec![
        Release {
            state: "rolled back".into(),
            why: Some("The step /shop/migrate has failed.".into()),
            ..release(3, "2026-12-17T13:58:00.000Z", "Add <b>vouchers</b>")
        },
        Release {
            is_current: true,
            ..release(2, "2026-12-09T09:30:00.000Z", "Show prices with tax")
        },
        release(1, "2026-12-01T16:05:00.000Z", ""),
    ];
    match question.project.as_str() {
        PROJECT => items.retain(|one| question.number.is_none_or(|number| one.number == number)),
        "/" => items.truncate(1),
        _ => items.clear(),
    }
    (question.number.is_none() || !items.is_empty()).then(|| Releases {
        items,
        ..Releases::default()
    })
}
