"""Calls every method of marathon-python. The argument is host:port of an instance."""

import collections
import collections.abc
import sys
import threading
import time

# marathon-python 0.13.0 uses a name that Python 3.10 removed. It needs this with any server.
collections.Iterable = collections.abc.Iterable

from marathon import MarathonApp, MarathonClient, MarathonConstraint
from marathon.exceptions import ConflictError, MarathonHttpError, NotFoundError
from marathon.models.app import MarathonHealthCheck
from marathon.models.container import MarathonContainer
from marathon.models.group import MarathonGroup

client = MarathonClient("http://" + sys.argv[1], timeout=60)
EVERYTHING = {
    "embed_" + part: True
    for part in "tasks counts deployments readiness last_task_failure failures task_stats".split()
}
events, stream_errors = set(), []


def until(what, holds):
    deadline = time.monotonic() + 120
    while not (result := holds()):
        assert not stream_errors, stream_errors
        assert time.monotonic() < deadline, f"timed out until {what}; events: {events}"
        time.sleep(0.1)
    return result


def settled(app_id, count):
    def app():
        app = client.get_app(app_id, **EVERYTHING)
        return len(app.tasks) == app.tasks_running == count and not app.deployments and app

    return until(f"{app_id} has {count} tasks", app)


def raises(error, call):
    try:
        call()
    except error as raised:
        return raised
    raise AssertionError(f"no {error}")


def follow():
    try:
        for event in client.event_stream():
            events.add(event.event_type)
    except Exception as error:
        stream_errors.append(error)


def ids(items):
    return sorted(item.id for item in items)


def instance():
    assert client.ping() == b"pong"
    info = client.get_info()
    assert (info.name, info.leader) == ("marathon", client.get_leader()["leader"])
    assert "gauges" in client.get_metrics()
    url = "http://127.0.0.1:1/events"
    assert client.create_event_subscription(url)["callbackUrl"] == url
    assert client.list_event_subscriptions() == [url]
    client.delete_event_subscription(url)


def apps_and_tasks():
    check = MarathonHealthCheck(
        protocol="COMMAND", command="true", interval_seconds=1, delay_seconds=0
    )
    web = MarathonApp(cmd="sleep 600", cpus=0.1, mem=32, health_checks=[check], labels={"a": "b"})
    first = client.create_app("/shop/web", web).version
    raises(ConflictError, lambda: client.create_app("/shop/web", web))
    app = settled("/shop/web", 1)
    assert app.tasks[0].health_check_results[0].alive
    assert app.task_stats.total_summary.stats.counts.healthy == 1

    # An app that is sent back as it was read keeps its version and its task.
    client.update_app(app.id, app)
    client.update_apps([app], minimal=False)
    same = settled(app.id, 1)
    assert (same.version, ids(same.tasks)) == (first, ids(app.tasks))

    client.scale_app(app.id, delta=2)
    tasks = settled(app.id, 3).tasks
    assert ids(client.list_tasks()) == ids(client.list_tasks(app.id)) == ids(tasks)
    assert {endpoint.service_port for endpoint in client.list_endpoints()} == set(app.ports)
    assert ids(client.list_apps(cmd="SLEEP", label="a==b", **EVERYTHING)) == [app.id]
    assert "deploymentId" in client.kill_task(app.id, tasks[0].id, scale=True)
    assert ids(settled(app.id, 2).tasks) == ids(tasks[1:])
    assert client.kill_task(app.id, tasks[1].id).id == tasks[1].id
    assert client.kill_given_tasks([tasks[2].id])
    assert not set(ids(settled(app.id, 2).tasks)) & set(ids(tasks))

    assert client.list_versions(app.id)[-1] == first
    assert client.get_version(app.id, first).instances == 1
    client.rollback_app(app.id, first)
    before = ids(settled(app.id, 1).tasks)
    client.restart_app(app.id)
    assert ids(settled(app.id, 1).tasks) != before
    assert len(client.kill_tasks(app.id)) == 1
    client.delete_app(app.id)
    raises(NotFoundError, lambda: client.get_app(app.id))
    refused = raises(MarathonHttpError, lambda: client.create_app("empty", MarathonApp(mem=1)))
    assert (refused.status_code, refused.error_details[0]["path"]) == (422, "/")


def queue_and_deployments():
    mapping = {"containerPort": 80, "hostPort": 0}
    docker = {"image": "none", "network": "BRIDGE", "portMappings": [mapping]}
    nowhere = [MarathonConstraint("hostname", "LIKE", "nowhere")]
    app = MarathonApp(container=MarathonContainer(docker=docker), constraints=nowhere)
    client.create_app("waits", app)
    item = until("an offer is unused", lambda: [
        item for item in client.list_queue(embed_last_unused_offers=True)
        if item.app.id == "/waits" and item.last_unused_offers
    ])[0]
    assert item.last_unused_offers[0]["reason"] == ["UnfulfilledConstraint"]
    raises(ConflictError, lambda: client.scale_app("waits", 2))
    forced = client.scale_app("waits", 2, force=True)["deploymentId"]
    assert forced in ids(client.list_deployments())
    undo = client.delete_deployment(forced)["deploymentId"]
    client.delete_deployment(undo, force=True)
    assert client.get_app("waits").instances == 1


def failures():
    app = MarathonApp(cmd="exit 3", cpus=0.1, backoff_seconds=300)
    client.create_app("fails", app)
    failure = until("a task fails", lambda: client.get_app("fails").last_task_failure)
    assert failure.state == "TASK_FAILED"
    assert not [item for item in client.list_queue() if item.app.id == "/fails"][0].delay.overdue
    client.reset_delay("fails")
    until("it is tried again", lambda: client.get_app("fails").last_task_failure != failure)
    check = MarathonHealthCheck(
        protocol="TCP", grace_period_seconds=0, interval_seconds=0.2, max_consecutive_failures=2
    )
    client.update_app("fails", MarathonApp(cmd="sleep 600", health_checks=[check]), force=True)
    until("a task is unhealthy", lambda: "unhealthy_instance_kill_event" in events)
    client.delete_app("fails", force=True)


def groups():
    db = MarathonApp(id="db", cmd="sleep 600", cpus=0.1)
    version = client.create_group(MarathonGroup(id="store", apps=[db]))["version"]
    settled("/store/db", 1)
    assert "/store" in ids(client.list_groups())
    client.update_group("store", client.get_group("store"))
    client.scale_group("store", 2)
    settled("/store/db", 2)
    client.rollback_group("store", version)
    settled("/store/db", 1)
    client.delete_group("store")


threading.Thread(target=follow, daemon=True).start()
until("the stream is open", lambda: events)
for part in [instance, apps_and_tasks, queue_and_deployments, failures, groups]:
    part()
EXPECTED = """
    event_stream_attached subscribe_event unsubscribe_event api_post_event status_update_event
    instance_changed_event add_health_check_event remove_health_check_event
    failed_health_check_event health_status_changed_event instance_health_changed_event
    group_change_success deployment_info deployment_step_success deployment_step_failure
    deployment_success deployment_failed app_terminated_event
"""
until("all types of events arrived", lambda: set(EXPECTED.split()) <= events)
assert not stream_errors, stream_errors
assert client.delete_leader() == {"message": "Leadership abdicated"}
