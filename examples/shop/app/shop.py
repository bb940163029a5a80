"""A small shop: an API that takes orders, a worker that ships them, and a report."""

import hmac
import os
import signal
import sys
import time
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import psycopg2


def secret(name):
    return Path("/run/secrets", name).read_text().strip()


def query(statement):
    password = secret("db_password")
    connection = psycopg2.connect(host="db", user="postgres", password=password, connect_timeout=5)
    with closing(connection), connection, connection.cursor() as cursor:
        cursor.execute(statement)
        return [row[0] for row in cursor] if cursor.description else []


def summary():
    [count] = query("SELECT count(*) FROM orders")
    return f"orders: {count}"


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.respond(summary() if self.path == "/orders" else os.environ["GREETING"])

    def do_POST(self):
        [order] = query("INSERT INTO orders DEFAULT VALUES RETURNING id")
        receipt = hmac.new(secret("receipt_key").encode(), str(order).encode(), "sha256")
        self.respond(f"order {order}, receipt {order}-{receipt.hexdigest()[:12]}")

    def respond(self, text):
        body = f"{text}\n".encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def api():
    ThreadingHTTPServer(("", 8000), Handler).serve_forever()


def migrate():
    query("CREATE TABLE IF NOT EXISTS orders (id serial, shipped boolean DEFAULT false)")


def work():
    while True:
        for order in query("UPDATE orders SET shipped = true WHERE NOT shipped RETURNING id"):
            print(f"shipped order {order}")
        time.sleep(1)


def report():
    print(summary())


# Process 1 of a container gets only the signals that it handles.
signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(128 + number))

COMMANDS = {"api": api, "migrate": migrate, "work": work, "report": report}
COMMANDS[sys.argv[1]]()
