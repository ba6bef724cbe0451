use crate::{FromDriver, MessageName, Pid, ToDriver};
use proptest::prelude::*;
use std::net::{IpAddr, SocketAddr};
use tepui_core::message::scheduler::{self, Call};
use tepui_core::model::Capabilities;
use tepui_core::time::Wall;
use tepui_mesos::convert::ids::framework_id_to_v1;
use tepui_mesos::convert::scheduler::event_to_v1;
use tepui_mesos::v1::scheduler::{Event, event};
use tepui_mesos::v1::{AgentId, ExecutorId, FrameworkId};

const SENDER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 7));

/// A literal message: the user `u`, the name `n`, an empty id, `force`, and the role `*`
/// suppressed.
const SUBSCRIBE: &[u8] =
    b"\x10\x01\x1a\x11\x0a\x0a\x0a\x01u\x12\x01n\x1a\x02\x0a\x00\x10\x01\x1a\x01*";

#[test]
fn a_subscription_has_the_field_numbers_of_v0() {
    let read = FromDriver::read(MessageName::Call, SUBSCRIBE).unwrap();
    let FromDriver::Subscribe { called, force } = read else {
        panic!("{read:?}");
    };
    let Call::Subscribe {
        framework,
        suppressed_roles,
    } = called.unwrap().call
    else {
        panic!("another call");
    };
    assert!(force && framework.id.is_none());
    assert_eq!(suppressed_roles[0].as_str(), "*");
}

#[test]
fn a_pid_is_at_the_ip_of_its_sender() {
    let pid = Pid::read("scheduler(1)@192.0.2.1:4000", SENDER).unwrap();
    assert_eq!(pid.address(), SocketAddr::new(SENDER, 4000));
    assert!(!format!("{pid:?}").contains("scheduler"));
    let long = format!("{}@h:1", "a".repeat(129));
    for text in ["", "a", "@h:1", "a@h", "a@h:0", "a@h:65536", &long] {
        assert_eq!(Pid::read(text, SENDER), None, "{text}");
    }
    for name in ["a/b", "..", "a?b", "a b", "a\r\nb", "%2f"] {
        assert_eq!(Pid::read(&format!("{name}@h:1"), SENDER), None, "{name}");
    }
}

#[test]
fn a_failure_is_a_lost_agent_or_an_executor_with_a_status() {
    let request = |executor: Option<&str>| {
        let value = |text: &str| Some(text.to_owned());
        let failure = event::Failure {
            agent_id: Some(AgentId { value: value("a") }),
            executor_id: executor.map(|id| ExecutorId { value: value(id) }),
            status: executor.map(|_| 9),
        };
        let event = Event {
            r#type: Some(event::Type::Failure),
            failure: Some(failure),
            ..Event::default()
        };
        let id = FrameworkId { value: value("f") };
        let master = (SENDER, 5050).into();
        let message = ToDriver::of_event(event, &id, master, false).unwrap();
        String::from_utf8(message.request(master, &Pid::read("s@h:1", SENDER).unwrap())).unwrap()
    };
    let lost = request(None);
    let exited = request(Some("e"));
    assert!(lost.starts_with("POST /s/mesos.internal.LostSlaveMessage "));
    assert!(lost.ends_with("\r\n\r\n\x0a\x03\x0a\x01a"));
    assert!(exited.starts_with("POST /s/mesos.internal.ExitedExecutorMessage "));
    assert!(exited.ends_with("\x0a\x03\x0a\x01a\x12\x03\x0a\x01f\x1a\x03\x0a\x01e\x20\x09"));
}

#[test]
fn messages_of_executors_pass_in_both_directions() {
    // The agent `a`, the framework `f`, the executor `e`, and the data.
    let body = b"\x0a\x03\x0a\x01a\x12\x03\x0a\x01f\x1a\x03\x0a\x01e\x22\x02hi";
    let read = FromDriver::read(MessageName::FrameworkToExecutor, body).unwrap();
    let FromDriver::Call(Ok(called)) = read else {
        panic!("{read:?}");
    };
    let Call::Message {
        agent_id,
        executor_id,
        data,
    } = called.call
    else {
        panic!("another call");
    };
    let reply = scheduler::Event::Message {
        agent_id,
        executor_id,
        data,
    };
    let reply = event_to_v1(&reply, Capabilities::default(), Wall(0));
    let id = framework_id_to_v1(&called.framework_id.unwrap());
    let master = (SENDER, 5050).into();
    let message = ToDriver::of_event(reply, &id, master, false).unwrap();
    let request = message.request(master, &Pid::read("s@h:1", SENDER).unwrap());
    assert!(request.starts_with(b"POST /s/mesos.internal.ExecutorToFrameworkMessage "));
    assert!(request.ends_with(body));
}

// A quick version of the fuzz target `libprocess`.
proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_body_causes_a_panic(bytes: Vec<u8>, at in 0..SUBSCRIBE.len(), with: u8) {
        use MessageName::{AuthenticationStep, Call, FrameworkToExecutor};
        let mut damaged = SUBSCRIBE.to_vec();
        damaged[at] = with;
        for name in [Call, FrameworkToExecutor, AuthenticationStep] {
            for body in [&bytes, &damaged, &SUBSCRIBE[..at]] {
                let _ = FromDriver::read(name, body);
            }
        }
    }

    #[test]
    fn no_pid_changes_the_form_of_a_request(text in "[a-z]{1,4}[\\x00-\\x7f]?[a-z]?@.{0,9}:80") {
        if let Some(pid) = Pid::read(&text, SENDER) {
            prop_assert_eq!(pid.address().ip(), SENDER);
            let request = ToDriver::login("X", None).request(pid.address(), &pid);
            let request = String::from_utf8(request).unwrap();
            let first = request.lines().next().unwrap();
            prop_assert_eq!(request.lines().count(), 7);
            prop_assert_eq!(first.split([' ', '/', '?', '#']).count(), 6);
        }
    }
}
