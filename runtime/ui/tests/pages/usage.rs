//! Tests the graphs on an app's page, and how many calls the pages about apps need.

use crate::crawl::check;
use crate::html::read;
use crate::schedulers::{exchange, send};
use crate::{TestRequest, text};
use std::cell::Cell;
use tepui_api::sample::{self, NOW, Size};
use tepui_api::schedulers::{Call, ShowAppPage};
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

/// The page of `/shop/db`.
fn page(query: &str) -> String {
    let reply = |call: &Call| {
        let mut reply = sample::reply(call);
        sample::edit(call, &mut reply, |asked: ShowAppPage, page| {
            page.usage = Some(leaking(asked.range.unwrap_or(Range::Hour)));
        });
        reply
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
    let page = page("");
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
    assert!(page("range=1d").contains("viewBox=\"0 0 287 500\""));
    assert!(page("range=never").contains("viewBox=\"0 0 20 500\""));
    let one = page(&format!("task={}", tepui_api::encoded(HOSTILE)));
    assert!(one.contains("Usage of") && !one.contains("class=\"g-app\""));
    assert!(page("task=other").contains("no history of other alone"));
    let (without, _) = send(TestRequest::get("/ui/apps/shop%2Fdb"));
    assert!(text(&without).contains("The scheduler reports no usage"));
}

#[test]
fn a_page_asks_one_question() {
    let cluster = sample::cluster(Size::Well);
    for address in [
        "/ui/apps",
        "/ui/apps/shop%2Fsearch",
        "/ui/group?id=/shop",
        "/ui/deployments",
        "/ui/define/app?app=/shop/web",
        "/tepui/v1/apps?balancers=true&volumes=true",
        "/tepui/v1/apps/shop%2Fdb?changes=true",
    ] {
        let calls = Cell::new(0);
        let reply = |call: &Call| {
            calls.update(|count| count + 1);
            sample::reply(call)
        };
        let (page, _) = exchange(TestRequest::get(address), &cluster, reply);
        assert_eq!((page.status, calls.get()), (200, 1), "{address}");
    }
}
