"""When a connection to an outside program at localhost waits, is refused, or goes through."""

import pytest

from forge.embedded.process.guard import WAIT_S, Guard, Guarded

OWN, DECLARED, OTHER = 5432, 8000, 6379


def played(history, **settings):
    guard = Guard()
    db = {"is_store": True, "may_be_job": False, "ports": [DECLARED], "starts_after": ["setup"]} | settings
    events = {
        "expect": lambda: guard.expect({"db": Guarded(**db, deadline=WAIT_S)}, ["db"]),
        "another-command": lambda: guard.expect({}, ["db"]),
        "undeclare": lambda: guard.expect({}, []),
        "abandon": lambda: guard.abandon("db"),
        "start": lambda: guard.on_start("db", 0.0),
        "bind": lambda: guard.on_bind("db", OWN, has_succeeded=True),
        "clash": lambda: guard.on_bind("db", OWN, has_succeeded=False),
        "crash": lambda: guard.on_exit("db", has_completed=False),
        "complete": lambda: guard.on_exit("db", has_completed=True),
        "stop": lambda: guard.on_stop("db", ()),
        "stop-beside-outsider": lambda: guard.on_stop("db", [DECLARED]),
        "remove": lambda: (guard.on_stop("db", ()), guard.forget("db")),
        "unfiltered": lambda: guard.forget("db"),
    }
    for event in history.split():
        events[event]()
    return guard


def fates(guard, caller="web", now=1.0):
    objections = [guard.objection(caller, port, now) for port in (OWN, DECLARED, OTHER)]
    return " ".join("pass" if one is None else "wait" if one.may_wait else "refuse" for one in objections)


@pytest.mark.parametrize(
    ("history", "expected"),
    [
        ("", "pass pass pass"),
        ("expect", "wait refuse wait"),
        ("expect start", "wait refuse wait"),
        ("expect start another-command", "wait refuse wait"),
        ("expect start clash", "refuse refuse wait"),
        ("expect start bind", "refuse refuse pass"),
        ("expect start bind crash start", "refuse refuse pass"),
        ("expect start crash", "refuse refuse refuse"),
        ("expect start complete", "refuse refuse refuse"),
        ("expect start crash expect", "wait refuse wait"),
        ("expect start crash stop", "refuse refuse refuse"),
        ("expect start crash remove", "refuse refuse refuse"),
        ("expect start bind crash stop another-command", "refuse refuse pass"),
        ("expect start bind crash remove another-command", "refuse refuse pass"),
        ("expect start bind crash remove undeclare", "pass pass pass"),
        ("expect start bind undeclare crash remove", "pass pass pass"),
        ("expect start bind crash remove another-command start unfiltered", "pass pass pass"),
        ("expect abandon", "refuse refuse refuse"),
        ("expect abandon another-command", "pass pass pass"),
        ("expect start bind expect", "refuse refuse pass"),
        ("expect start bind expect crash stop remove", "wait refuse wait"),
        ("expect start bind expect abandon remove", "refuse refuse pass"),
    ],
)
def test_the_fate_of_a_clients_connections(history, expected):
    assert fates(played(history)) == expected


def test_time_lets_no_connection_through():
    assert fates(played("expect start"), now=WAIT_S) == "refuse refuse refuse"


def test_a_store_does_not_wait_for_itself():
    assert fates(played("expect start"), "db") == "refuse refuse refuse"


def test_a_service_that_the_store_waits_for_does_not_wait_for_the_store():
    assert fates(played("expect"), "setup") == "pass pass pass"
    assert fates(played("expect start"), "setup") == "wait refuse wait"


def test_a_server_that_is_no_store_keeps_only_its_declared_ports():
    assert fates(played("expect start clash", is_store=False)) == "pass refuse pass"


def test_a_stopped_server_lends_its_port_only_to_a_program_that_starts_later():
    assert fates(played("expect start crash stop", is_store=False)) == "pass pass pass"
    assert fates(played("expect start crash stop-beside-outsider", is_store=False)) == "pass refuse pass"


def test_a_job_with_a_stores_name_blocks_nothing_once_it_has_completed():
    assert fates(played("expect start complete", may_be_job=True)) == "pass pass pass"
    assert fates(played("expect start clash complete", may_be_job=True)) == "refuse refuse refuse"
