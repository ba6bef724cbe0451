"""Deploys an app with a generated client, follows the deployment, and prints the app's log."""

import os
import ssl
import time

from tepui_client import AuthenticatedClient
from tepui_client.api.apps import list_deployments, read_app_log
from tepui_client.api.changes import apply_change
from tepui_client.models import ChangeDone, ChangePutApp, Definition

client = AuthenticatedClient(
    base_url=os.environ["TEPUI_URL"],
    token=os.environ["TEPUI_TOKEN"],
    verify_ssl=ssl.create_default_context(cafile=os.environ["TEPUI_CA"]),
    headers={"Accept": "application/json"},
)
app = Definition.from_dict({"id": "/hello", "cmd": "echo Hello; sleep 3600", "cpus": 0.1})
done = apply_change.sync(client=client, body=ChangePutApp(do="put-app", definition=app))
assert isinstance(done, ChangeDone), done

while running := list_deployments.sync(client=client, id=done.deployment).items:
    print(running[0].purpose)
    time.sleep(1)

after = ""
lines: list[str] = []
while "Hello" not in lines:
    log = read_app_log.sync(client=client, app="/hello", after=after)
    after = log.next_
    lines += [line.text for line in log.lines]
    time.sleep(1)
print(*lines, sep="\n")
