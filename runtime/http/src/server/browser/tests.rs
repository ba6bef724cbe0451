use super::*;
use axum::http::Request;

fn guard() -> Guard {
    let mut names = Names::default();
    names.add_master("10.0.0.1:5050");
    names.add_master("m2.example.com:5050");
    names.allow(&[Authority::read("ui.example.org").unwrap()]);
    Guard::new(names, true)
}

fn status(guard: &Guard, method: Method, target: &str, headers: &[(&str, &str)]) -> u16 {
    let mut request = Request::builder().method(method).uri(target);
    for (name, value) in headers {
        request = request.header(*name, value.as_bytes());
    }
    let (head, ()) = request.body(()).unwrap().into_parts();
    match guard.pass(&head) {
        Ok(_) => 200,
        Err(refused) => refused.status().as_u16(),
    }
}

#[test]
fn a_name_that_a_page_gave_itself_is_refused() {
    let guard = guard();
    let get = |host: &str| status(&guard, Method::GET, "/state", &[("host", host)]);
    assert_eq!(get("evil.example:5050"), 421);
    assert_eq!(get("10.0.0.1:5050"), 200);
    assert_eq!(get("m2.example.com"), 200);
    assert_eq!(get("ui.example.org"), 200);
    assert_eq!(get("\u{e4}"), 421);
    assert_eq!(status(&guard, Method::GET, "/state", &[]), 200);
    assert_eq!(
        status(&guard, Method::GET, "http://evil.example/state", &[]),
        421
    );
}

#[test]
fn only_own_pages_change_anything_and_programs_are_not_disturbed() {
    let guard = guard();
    let post = |headers: &[(&str, &str)]| {
        let all = [&[("host", "10.0.0.1:5050")], headers].concat();
        status(&guard, Method::POST, "/teardown", &all)
    };
    assert_eq!(post(&[]), 200);
    assert_eq!(post(&[("origin", "http://10.0.0.1:5050")]), 200);
    assert_eq!(post(&[("sec-fetch-site", "same-origin")]), 200);
    assert_eq!(post(&[("origin", "https://ui.example.org")]), 200);
    for foreign in ["http://evil.example", "http://10.0.0.1:31000", "null"] {
        assert_eq!(post(&[("origin", foreign)]), 403, "{foreign}");
    }
    for site in ["cross-site", "same-site"] {
        assert_eq!(post(&[("sec-fetch-site", site)]), 403, "{site}");
    }
}

#[test]
fn scripts_go_to_pages_of_masters_and_call_functions_by_name() {
    let guard = guard();
    let script = |guard: &Guard, target: &str, page: &str| {
        let headers = [("host", "10.0.0.9:5051"), ("referer", page)];
        status(guard, Method::GET, target, &headers)
    };
    let master = "http://m2.example.com:5050/#/agents";
    let target = "/state?jsonp=angular.callbacks._0";
    assert_eq!(script(&guard, target, master), 200);
    assert_eq!(script(&guard, target, "http://10.0.0.9:5051/"), 200);
    assert_eq!(script(&guard, target, "http://10.0.0.9:31000/"), 403);
    assert_eq!(script(&guard, target, "http://evil.example/"), 403);
    assert_eq!(script(&guard, "/state?jsonp=alert(1)//", master), 400);
    assert_eq!(script(&guard, "/state?jsonp=", master), 400);
    let off = Guard::new(Names::default(), false);
    assert_eq!(script(&off, target, "http://10.0.0.9:5051/"), 403);
}

#[test]
fn every_answer_tells_browsers_what_they_may_do_with_it() {
    let guard = guard();
    let dressed = |target: &str| {
        let request = Request::builder().uri(target).header("host", "x");
        let request = request.header("referer", "http://x/");
        let (head, ()) = request.body(()).unwrap().into_parts();
        let mut headers = HeaderMap::new();
        guard
            .pass(&head)
            .unwrap()
            .add_security_headers(&mut headers);
        headers
    };
    let page = dressed("/state");
    assert_eq!(page["x-content-type-options"], "nosniff");
    assert_eq!(page["content-security-policy"], POLICY);
    assert_eq!(page["cross-origin-resource-policy"], "same-origin");
    let script = dressed("/state?jsonp=f");
    assert_eq!(script["cross-origin-resource-policy"], "cross-origin");
    assert_eq!(
        dressed("/app/a.html")["content-security-policy"],
        INTERFACE_POLICY
    );
}

#[test]
fn a_plain_page_changes_nothing_over_tls() {
    let post = |origin| {
        let address = ([10, 0, 0, 1], 5050).into();
        let arrival = Arrival {
            from: address,
            to: address,
            is_tls: true,
            peer: None,
            findings: Arc::default(),
        };
        let request = Request::post("/teardown").header("host", "10.0.0.1:5050");
        let request = request.header("origin", origin).extension(arrival);
        guard()
            .pass(&request.body(()).unwrap().into_parts().0)
            .is_ok()
    };
    assert!(post("https://10.0.0.1:5050"));
    assert!(!post("http://10.0.0.1:5050"));
}
