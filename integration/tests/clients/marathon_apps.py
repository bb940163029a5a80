"""Manages apps, groups and scheduled jobs with the packages marathon and chronos-python. Argument: the master."""

import collections
import collections.abc
import queue
import signal
import sys
import threading
import time

# The package marathon uses a name that Python 3.10 has moved.
collections.Iterable = collections.abc.Iterable

import chronos
from marathon import MarathonApp, MarathonClient, NotFoundError
from marathon.models import MarathonGroup

signal.alarm(120)
client = MarathonClient("http://" + sys.argv[1], timeout=30)
events = queue.Queue()


def listen():
    try:
        for event in client.event_stream():
            events.put(event.event_type)
    except Exception as error:
        events.put(error)


def until(condition):
    while not condition():
        time.sleep(0.05)


def settle():
    until(lambda: not client.list_deployments())


def app(**fields):
    return MarathonApp(**{"cmd": "sleep 120", "cpus": 0.1, "mem": 32, **fields})


def task_ids():
    return {task.id for task in client.list_tasks("/shop/web")}


threading.Thread(target=listen, daemon=True).start()
assert events.get() == "event_stream_attached"
assert client.get_info().name == "marathon" and client.get_leader() and b"pong" in client.ping()

check = {"protocol": "COMMAND", "command": {"value": "true"}, "delaySeconds": 0, "intervalSeconds": 1}
created = client.create_app("/shop/web", app(instances=2, health_checks=[check], labels={"a": "b"}, constraints=[["hostname", "LIKE", ".*"]]))
settle()
web, first = client.get_app("/shop/web", embed_task_stats=True, embed_tasks=True), task_ids()
assert web.tasks_healthy == 2 and web.tasks[0].health_check_results[0].alive, web
client.update_app("/shop/web", web)
settle()
client.scale_app("/shop/web", delta=1)
settle()
assert first < task_ids()
client.update_app("/shop/web", MarathonApp(cmd="sleep 121"))
settle()
assert not first & task_ids()
assert client.get_version("/shop/web", client.list_versions("/shop/web")[-1]).cmd == "sleep 120"
client.rollback_app("/shop/web", created.version)
settle()
victim = task_ids().pop()
client.kill_task("/shop/web", victim, scale=True)
settle()
assert len(task_ids() - {victim}) == 1 and len(client.list_apps(label="a==b", embed_tasks=True)[0].tasks) == 1
assert len(client.kill_tasks("/shop/web")) == 1

client.create_app("/huge", app(cpus=1000))
until(client.list_queue)
assert client.list_queue(embed_last_unused_offers=True)[0].app.id == "/huge"
client.delete_deployment(client.list_deployments()[0].id)
client.create_app("/broken", app(cmd="exit 7"))
until(lambda: client.get_app("/broken").last_task_failure)
client.delete_app("/broken", force=True)

client.create_group(MarathonGroup(id="/tier", apps=[app(id="db"), app(id="api", dependencies=["../db"])]))
settle()
client.scale_group("/tier", 2)
settle()
assert [one.tasks_running for one in client.get_group("/tier").apps] == [2, 2]
for group in client.list_groups():
    client.delete_group(group.id)
settle()
try:
    sys.exit(f"not deleted: {client.get_app('/shop/web')}")
except NotFoundError:
    pass
seen = set(events.queue)
assert all(isinstance(kind, str) for kind in seen), seen
assert {"api_post_event", "status_update_event", "health_status_changed_event", "deployment_success", "deployment_failed"} <= seen, seen

cron = chronos.connect(sys.argv[1], scheduler_api_version="v1")
job = {"command": "true", "owner": "me@example.com", "disabled": False, "disk": 1}
cron.add({**job, "name": "parent", "schedule": "R/2100-01-01T00:00:00Z/P1D", "epsilon": "PT60S"})
cron.add({**job, "name": "child", "parents": ["parent"]})
cron.run("parent")
until(lambda: [one["successCount"] for one in cron.list()] == [1, 1])
assert cron.job_stat("child")["histogram"]["count"] == 1 and len(cron.scheduler_stat_median()) == 2
assert "link,parent,child" in str(cron.scheduler_graph())
cron.update({**cron.search(name="parent")[0], "disabled": True})
for name in ["child", "parent"]:
    cron.delete_tasks(name)
    cron.delete(name)
assert cron.list() == []
