"""Keeps three tasks running. Without --reconcile it has a bug; see sim/docs/serve.md."""

import contextlib
import os
import sys
import uuid
from http.client import HTTPException
from typing import Any

from pymesos import MesosSchedulerDriver, Scheduler

WANTED = 3
ALIVE = ("TASK_STAGING", "TASK_STARTING", "TASK_RUNNING", "TASK_KILLING")
RESOURCES = [
    {"name": "cpus", "type": "SCALAR", "scalar": {"value": 0.5}},
    {"name": "mem", "type": "SCALAR", "scalar": {"value": 128}},
]


def may_fail() -> contextlib.suppress:
    """Any call can fail with its master, and an exception would end the driver."""
    return contextlib.suppress(OSError, HTTPException, RuntimeError)


class Keeper(Scheduler):
    def __init__(self, reconciles: bool) -> None:
        self.reconciles = reconciles
        self.tasks: set[str] = set()  # The ids of the tasks that are assumed to be alive.

    def resourceOffers(self, driver: MesosSchedulerDriver, offers: list[dict[str, Any]]) -> None:
        for offer in offers:
            tasks = []
            if len(self.tasks) < WANTED:
                task_id = str(uuid.uuid4())
                self.tasks.add(task_id)
                tasks.append({
                    "name": "kept",
                    "task_id": {"value": task_id},
                    "agent_id": offer["agent_id"],
                    "resources": RESOURCES,
                    "command": {"value": "sleep infinity"},
                })
            with may_fail():
                driver.launchTasks(offer["id"], tasks)

    def statusUpdate(self, driver: MesosSchedulerDriver, status: dict[str, Any]) -> None:
        if status["state"] not in ALIVE:
            self.tasks.discard(status["task_id"]["value"])
        with may_fail():
            driver.acknowledgeStatusUpdate(status)

    def processHeartBeat(self, driver: MesosSchedulerDriver) -> None:
        # A launch may have been lost with a connection, and no update will report that. Ask after
        # each subscription and again later: a new leader answers only when its agents are back.
        if self.reconciles:
            with may_fail():
                driver.reconcileTasks([{"task_id": {"value": task}} for task in self.tasks])


MesosSchedulerDriver(
    Keeper(reconciles="--reconcile" in sys.argv),
    {"name": "keeper", "user": "root", "failover_timeout": 600, "checkpoint": True},
    os.environ["TEPUI_MASTER"],
    implicit_acknowledgements=False,
).run()
