"""Makes every call of chronos-python. Arguments: the addresses of the instances."""

import sys
import time

import chronos


def until(what, holds):
    deadline = time.time() + 120
    while not holds():
        assert time.time() < deadline, "waited in vain until " + what
        time.sleep(0.05)


def refused(call, *arguments):
    try:
        call(*arguments)
    except chronos.ChronosAPIError:
        return True
    return False


def use(client, prefix):
    def job(name):
        return next(job for job in client.list() if job["name"] == name)

    first, second = prefix + " first", prefix + " second"
    common = {"owner": "me@example.com", "disabled": False, "async": False}
    client.add(dict(common, name=first, command="true", schedule="R/2999-01-01T00:00:00Z/P1D"))
    client.add(dict(common, name=second, command="sleep 1000", parents=[first]))
    assert refused(client.add, dict(common, name="orphan", command="true", parents=["missing"]))
    assert [job["name"] for job in client.search(name=prefix.upper(), command="SLEEP")] == [second]

    # A job that was read can be sent back.
    for name in (first, second):
        client.update(dict(job(name), description="changed"))
        assert job(name)["description"] == "changed"

    client.run(first)
    running = "node,%s,fresh,running" % second
    until("the child runs", lambda: running in client.scheduler_graph().splitlines())
    assert "link,%s,%s" % (first, second) in client.scheduler_graph().splitlines()
    assert job(first)["successCount"] == 1
    stat = client.job_stat(first)
    assert stat["histogram"]["count"] == 1, stat
    assert [task["status"] for task in stat["taskStatHistory"]] == ["Success"], stat
    for name in ("99th", "98th", "95th", "75th", "median", "mean"):
        times = getattr(client, "scheduler_stat_" + name)()
        assert first in [entry["jobNameLabel"] for entry in times], times
    assert client.metrics()["counters"]["jobs.run.success." + first]["count"] == 1

    client.delete_tasks(second)
    until("the child has ended", lambda: job(second)["errorCount"] == 1)
    client.delete(second)
    client.delete(first)
    assert refused(client.delete, first)
    assert client.list() == []


use(chronos.connect(sys.argv[1:]), "new")
use(chronos.connect(sys.argv[:0:-1], scheduler_api_version=None), "old")
