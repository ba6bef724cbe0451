//! Tests the graphs on an app's page.

use crate::crawl::check;
use crate::html::read;
use crate::schedulers::exchange;
use crate::{TestRequest, text};
use tepui_api::sample::{self, NOW, Size};
use tepui_api::schedulers::{Call, Reply};
use tepui_usage_history::{
    AppSeries, AppUsage, Fit, InstanceUsage, Mark, Range, Requested, Resource, Values, Verdict,
};

const HOSTILE: &str = "\"><script>alert(1)</script>\u{202e}";

/// An app that has run for three minutes, and has leaked 2 MiB in each step.
fn leaking(range: Range) -> AppUsage {
    let steps = range.steps();
    let recent = |value: fn(f32) -> f32| -> Values {
        let values = (0..steps).map(|index| index.checked_sub(steps - 13));
        values.map(|age| Some(value(age? as f32))).collect()
    };
    let mem = recent(|age| 10.0 + 2.0 * age);
    let now = NOW.0 / 1000;
    AppUsage {
        range,
        start: now - (steps as u64 - 1) * range.step_secs(),
        step_secs: range.step_secs(),
        requested: Requested {
            cpus: 1.0,
            mem: 512.0,
            mem_limit: Some(512.0),
        },
        series: AppSeries {
            mem: mem.clone(),
            mem_max: mem.clone(),
            rss_max: mem.clone(),
            mem_requested: recent(|_| 512.0),
            requests: recent(|_| 7.0),
            ..AppSeries::default()
        },
        instances: vec![InstanceUsage {
            task_id: HOSTILE.to_string(),
            host: HOSTILE.to_string(),
            is_running: true,
            mem,
            ..InstanceUsage::default()
        }],
        marks: vec![Mark {
            at: now - 180,
            version: HOSTILE.to_string(),
            replaces_tasks: true,
        }],
        verdicts: vec![Verdict {
            resource: Resource::Cpus,
            fit: Fit::TooHigh,
            suggested: None,
            text: format!("It requests too much. {HOSTILE}"),
        }],
        ..AppUsage::default()
    }
}

/// The page of `/shop/db`, which needs the most batches of calls.
fn page(query: &str, status: u16) -> String {
    let reply = |call: &Call| {
        if !call.path.starts_with("/v2/usage") {
            return sample::reply(call);
        }
        let is_day = call.path.ends_with("range=day");
        let usage = leaking(if is_day { Range::Day } else { Range::Hour });
        Reply {
            status,
            total: None,
            body: serde_json::to_vec(&usage).unwrap(),
        }
    };
    let address = format!("/ui/apps/shop%2Fdb?{query}");
    let cluster = sample::cluster(Size::Well);
    let (page, _) = exchange(TestRequest::get(&address), &cluster, reply);
    check(&address, &page);
    assert!(!text(&page).contains("<script>alert"));
    text(&page)
}

#[test]
fn a_leak_of_minutes_fills_the_graph_and_is_named() {
    let page = page("", 200);
    for wanted in [
        "aria-current=\"true\">5 min<",
        "Memory keeps growing: by 22 MiB in 2 min.",
        "reaches its limit in about 59 min.",
        "now 34 MiB, peak 34 MiB, requested 512 MiB (above the graph)",
        "It requests too much.",
        "Requests per second",
        "text-anchor=\"middle\">&quot;&gt;&lt;script&gt;alert(1)",
    ] {
        assert!(page.contains(wanted), "{wanted}: {page}");
    }
    let tags = read(&page);
    let with_class = |class| tags.iter().find(|tag| tag.get("class") == class).unwrap();
    let line = with_class("g-line g-0").get("d");
    assert!(
        line.starts_with("M8 396 ") && line.ends_with(" 20 146"),
        "{line}"
    );
    assert_eq!(with_class("g-version").get("x1"), "40%");
}

#[test]
fn the_period_and_the_instance_can_be_chosen() {
    assert!(page("range=1d", 200).contains("viewBox=\"0 0 287 500\""));
    assert!(page("range=never", 200).contains("viewBox=\"0 0 20 500\""));
    let one = page(&format!("task={}", tepui_api::encoded(HOSTILE)), 200);
    assert!(one.contains("Usage of") && !one.contains("class=\"g-app\""));
    assert!(page("task=other", 200).contains("no history of other alone"));
    assert!(page("", 500).contains("The scheduler reports no usage"));
}
