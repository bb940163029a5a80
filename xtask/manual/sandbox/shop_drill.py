"""Serves examples/shop from three hosts, and disturbs the cluster under load. Runs inside run.sh, as root."""

import http.client
import os
import socket
import ssl
import subprocess
import threading
import time
from collections import Counter
from contextlib import contextmanager

from three_hosts import HOSTS, Cluster, run, running_tasks, wait_until

SITE = "shop.localhost"
# The pause between the requests of one client, which leaves some CPU time for the cluster.
REQUEST_INTERVAL_SECS = 0.05
# Each client must complete this many requests after a disturbance.
SETTLING_REQUESTS = 40


def request(host, method, path):
    """Sends one request without a retry, verifies the certificate, and returns the body."""
    context = ssl.create_default_context(cafile="ca.pem")
    with context.wrap_socket(socket.create_connection((host, 443), timeout=20), server_hostname=SITE) as stream:
        connection = http.client.HTTPConnection(SITE)
        connection.sock = stream
        connection.request(method, path)
        response = connection.getresponse()
        if response.status != 200:
            raise http.client.HTTPException(f"status {response.status}")
        return response.read().decode()


class Load:
    def __init__(self):
        self.orders = 0

    @contextmanager
    def during(self, description, uses_database=True):
        """Sends requests to the ingress of every host, and asserts that none fails."""
        print(time.strftime("%T"), description, flush=True)
        sent = Counter()
        failures = []
        has_ended = threading.Event()

        def send(host):
            while not has_ended.wait(REQUEST_INTERVAL_SECS):
                try:
                    request(host, "POST" if uses_database else "GET", "/")
                except (OSError, http.client.HTTPException) as error:
                    failures.append(f"{time.strftime('%T')} {host}: {error!r}")
                sent[host] += 1

        clients = [threading.Thread(target=send, args=[host], daemon=True) for host in HOSTS]
        for client in clients:
            client.start()
        yield
        goals = {host: sent[host] + SETTLING_REQUESTS for host in HOSTS}
        wait_until("further requests", lambda: failures or all(sent[host] >= goals[host] for host in HOSTS))
        has_ended.set()
        for client in clients:
            client.join()
        print(f"  {sent.total()} requests, {len(failures)} failed", flush=True)
        assert not failures, failures[:20]
        self.orders += sent.total() if uses_database else 0


def disturb(cluster):
    load = Load()
    [database] = running_tasks("shop/db")
    for host in HOSTS:
        with load.during(f"drain {host}", uses_database=host != database["host"]):
            run(f"meseta host drain {host} --wait")
            assert all(task["host"] != host for task in running_tasks("shop/api"))
            run(f"meseta host reactivate {host}; meseta wait shop/db; meseta wait shop/api")

    with load.during("rotate a secret"):
        run("echo second >receipt_key.txt; meseta up")
    for task in running_tasks("shop/api"):
        assert run(f"meseta exec {task['id']} -- cat /run/secrets/receipt_key") == "second\n"

    with load.during("kill the leader"):
        run("meseta cluster master transfer 2")
        cluster.masters[HOSTS[1]].kill()
        run("meseta wait shop/api")
    with load.during("lose the majority of the masters"):
        cluster.masters[HOSTS[2]].kill()
    with load.during("kill the agent of the database"):
        cluster.agents[database["host"]].kill()
    with load.during("restart the masters and the agent"):
        cluster.start_master(HOSTS[1])
        cluster.start_master(HOSTS[2])
        cluster.start_agent(database["host"])
        run("meseta wait shop/db; meseta wait shop/api")

    run("meseta down; meseta up")
    assert request(HOSTS[0], "GET", "/orders") == f"orders: {load.orders}\n"


def main():
    os.chdir("/tmp/examples/shop")
    cluster = Cluster()
    try:
        for host in HOSTS:
            cluster.start_master(host)
        for host in HOSTS:
            cluster.start_agent(host)
        run("echo first | tee db_password.txt receipt_key.txt")
        print(run("meseta cluster ingress start; meseta up; meseta cluster ingress authority >ca.pem"))
        disturb(cluster)
    except BaseException:
        subprocess.run("tail -n 15 /tmp/agent-*.log; meseta status shop; meseta logs shop --tail=8", shell=True)
        raise
    finally:
        cluster.stop()


if __name__ == "__main__":
    main()
