"""Each row of a whole sweep equals that fault alone on a newly started lab, for systems that remember."""

import pytest

from tests.forge.kit.sweeps import embedded_lab, outcome_by_hand, service, sweep_rows
from tests.kind import fetch

pytestmark = [pytest.mark.slow, pytest.mark.long]

REDIS = """
cd "$1"
[ -e redis.conf ] || printf '%s\\n' "bind $POD_IP" 'protected-mode no' 'repl-diskless-sync-delay 0' "$2" >redis.conf
exec redis-server ./redis.conf
"""
SENTINEL = """
cd "$1"
[ -e sentinel.conf ] || printf '%s\\n' "bind $POD_IP" "sentinel monitor main $2 6379 2" \\
  'sentinel down-after-milliseconds main 2000' 'sentinel failover-timeout main 1500' >sentinel.conf
exec redis-server ./sentinel.conf --sentinel
"""
COUNTER = """
import http.server, os, sys
from redis.backoff import NoBackoff
from redis.retry import Retry
from redis.sentinel import Sentinel

QUICK = {"socket_timeout": 0.4, "socket_connect_timeout": 0.4, "retry": Retry(NoBackoff(), 0)}

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        Sentinel([(one, 26379) for one in sys.argv[1:]], sentinel_kwargs=QUICK, **QUICK).master_for("main").incr("n")
        self.send_response(200)
        self.end_headers()

http.server.ThreadingHTTPServer((os.environ["POD_IP"], 8000), Handler).serve_forever()
"""


def address(name):
    return f"{{{{ services.{name}.address }}}}"


def compare(forge, arguments, entrance, **by_hand):
    rows, _ = sweep_rows(forge, f"--url=http://{entrance}/", *arguments)
    swept = {name: row["outcome"] for name, row in rows.items()}
    assert swept == {name: outcome_by_hand(forge, name, entrance, **by_hand) for name in swept}
    assert not any(row["olderData"] for row in rows.values())
    return swept


@pytest.mark.needs("redis-server")
def test_redis_sentinel_whose_roles_move_and_are_saved_in_volumes(tmp_path):
    def server(name, port, script, argument, **fields):
        return service(
            name, "redis", port, "sh", script, "/data", argument, volumes=[f"{name}:/data"], **fields
        )

    master = address("master")
    has_synced = 'redis-cli -h "$POD_IP" info replication | grep -qE "role:master|master_link_status:up"'
    check = {"type": "exec", "command": ["sh", "-c", has_synced], "interval": "300ms", "retries": 200}
    sentinels = [f"sentinel-{number}" for number in (1, 2, 3)]
    servers = [
        server("master", 6379, "/app/redis.sh", "appendonly no"),
        server("replica", 6379, "/app/redis.sh", f"replicaof {master} 6379", healthCheck=check),
        *(server(name, 26379, "/app/sentinel.sh", master, dependsOn=["replica"]) for name in sentinels),
    ]
    web = service("web", "python", 8000, "python3", "/app/counter.py", *map(address, sentinels))
    spec = {
        "images": [{"name": name, "process": []} for name in ("redis", "python")],
        "volumes": [{"name": one["name"]} for one in servers],
        "services": [*servers, web],
    }
    files = {"app/redis.sh": REDIS, "app/sentinel.sh": SENTINEL, "app/counter.py": COUNTER}
    with embedded_lab(tmp_path, spec, files) as forge:
        swept = compare(forge, ("--hold=10s", "master", "replica"), "web", warm_up_s=5, hold_s=10)
    assert [swept[f"{fault}:master"] for fault in ("pause", "partition", "kill")] == ["recovered"] * 3


CADDYFILE = """
{
    admin off
    persist_config off
}
http://:8080 {
    bind {$POD_IP}
    reverse_proxy {$UPSTREAMS} {
        lb_policy round_robin
        fail_duration 5m
        transport http {
            dial_timeout 500ms
            response_header_timeout 500ms
        }
    }
}
"""


def test_caddy_which_avoids_a_server_for_minutes_after_a_failure(tmp_path):
    try:
        caddy = fetch.caddy()
    except fetch.CannotFetch as reason:
        pytest.skip(str(reason))
    apps = ["app-1", "app-2"]
    # After a pause, the proxy sends all waiting requests at once. Python's http.server would miss the timeouts.
    serve = ("sh", "-c", 'exec "$0" respond --listen "$POD_IP:8000" ok', str(caddy))
    env = {"UPSTREAMS": " ".join(f"{address(name)}:8000" for name in apps)}
    proxy = service("proxy", "caddy", 8080, "run", "--config", "/app/Caddyfile", env=env, dependsOn=apps)
    spec = {
        "images": [{"name": "caddy", "process": [str(caddy)]}, {"name": "shell", "process": []}],
        "services": [*(service(name, "shell", 8000, *serve) for name in apps), proxy],
    }
    with embedded_lab(tmp_path, spec, {"app/Caddyfile": CADDYFILE}) as forge:
        swept = compare(forge, (), "proxy", warm_up_s=1, hold_s=5)
    assert [outcome for name, outcome in swept.items() if "app" in name] == ["recovered"] * 6
