//! Tests the pages of the queue.

use crate::schedulers::exchange;
use crate::{TestRequest, crawl, text};
use tepui_api::change::Change;
use tepui_api::sample::{self, Size};

#[test]
fn pages_show_failures_and_expected_starts() {
    let cluster = sample::cluster(Size::Small);
    for (address, parts) in [
        ("/ui/queue", ["1 succeeded, 1 failed", "1.50"]),
        ("/ui/queue/1", ["./render &lt;scene", "retry-submission"]),
        ("/ui/queue/2", ["Expected start: 15:07 UTC", "90 min"]),
    ] {
        let response = TestRequest::get(address).answer(&cluster);
        crawl::check(address, &response);
        let page = text(&response);
        assert!(parts.iter().all(|part| page.contains(part)), "{page}");
    }
    for address in ["/ui/queue/3", "/ui/queue/x", "/ui/queue/1.9"] {
        assert_eq!(TestRequest::get(address).answer(&cluster).status, 404);
    }
}

#[test]
fn a_submission_is_cancelled_only_after_a_confirmation() {
    let cluster = sample::cluster(Size::Small);
    let changes = |request| {
        let (response, calls) = exchange(request, &cluster, sample::reply);
        let applied = calls.iter().filter(|call| call.applies());
        let sent = applied
            .filter_map(sample::ordered)
            .flat_map(|it| it.changes);
        (response.status, Vec::from_iter(sent))
    };
    let form = TestRequest::get("/ui/change?do=cancel-submission&submission=2");
    assert_eq!(changes(form), (200, Vec::new()));
    let body = "do=cancel-submission&submission=2&confirmed=yes";
    let (status, sent) = changes(TestRequest::post("/ui/change", body));
    assert_eq!(status, 303);
    let submission = String::from("2");
    assert_eq!(sent, [Change::CancelSubmission { submission }]);
    let body = "do=retry-submission&submission=2&confirmed=yes";
    let refused = changes(TestRequest::post("/ui/change", body));
    assert_eq!(refused, (400, Vec::new()));
}
