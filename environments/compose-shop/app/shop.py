"""A shop's front page. It needs PostgreSQL, and does without its visitor count when Redis is away."""

import os
import socket
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import psycopg
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

# The bug: nothing opens this connection again after PostgreSQL has closed it.
database = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
# Resolved once: the lookup of a stopped container can take seconds, and no timeout below covers it.
cache_address = socket.gethostbyname(os.environ["REDIS_HOST"])
cache = redis.Redis(
    cache_address, socket_timeout=0.1, socket_connect_timeout=0.1, retry=Retry(NoBackoff(), 0)
)


def front_page() -> str:
    (now,) = database.execute("SELECT now()").fetchone()
    try:
        visitors = cache.incr("visitors")
    except redis.RedisError:
        visitors = "many"
    return f"{visitors} visitors at {now}\n"


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        try:
            page = front_page()
        except psycopg.Error as error:
            self.log_error("%s", error)
            self.send_error(500)
            return
        self.send_response(200)
        self.end_headers()
        self.wfile.write(page.encode())


class Server(ThreadingHTTPServer):
    request_queue_size = 128


Server(("", 8000), Handler).serve_forever()
