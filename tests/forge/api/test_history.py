"""The history checkers, against tables, brute force and Porcupine's labelled logs."""

import csv
import itertools
import json
import re
from collections import Counter
from dataclasses import replace
from random import Random

import pytest

from forge.api import (
    CompareAndSet,
    FaultSpan,
    Read,
    Request,
    Traffic,
    Write,
    check_linearizable,
    check_no_lost_writes,
    register_operations,
    unique_values,
)
from forge.api.evidence import Recording, undisturbed, unobserved_fault
from forge.api.schedule import KINDS, draw
from tests.forge.api.register_histories import history
from tests.kit.repeats import some_of
from tests.plugins.skips import CORPUS


def write(at, value, error="", took_s=1):
    return Request(at, took_s, error, input=Write("x", value))


def read(at, value, took_s=1):
    return Request(at, took_s, value=value, input=Read("x"))


@pytest.mark.parametrize(
    ("requests", "verdict"),
    [
        pytest.param([write(0, 1), read(2, 1)], "holds", id="a read of the last write"),
        pytest.param([write(0, 1), read(2, None)], "violated", id="a stale read"),
        pytest.param([write(0, 1, took_s=9), read(2, None), read(4, 1)], "holds", id="during a write"),
        pytest.param([write(0, 1, took_s=9), read(2, 1), read(4, None)], "violated", id="a value goes back"),
        pytest.param([write(0, 1, "timed out"), write(2, 2), read(4, 1)], "holds", id="an unknown write lands late"),
        pytest.param([write(0, 1, "returned False"), write(2, 2), read(4, 1)], "violated", id="a failed write lands"),
        pytest.param([write(0, {"a": [1]}), read(2, {"a": [1]})], "holds", id="documents"),
        pytest.param([write(0, 1), replace(read(2, None), input=Read("y"))], "holds", id="keys are apart"),
        pytest.param([write(0, "1"), read(2, b"1")], "holds", id="bytes for text"),
        pytest.param([write(0, "1"), write(2, "2"), read(4, b"1")], "violated", id="stale bytes"),
        pytest.param([write(0, 1), read(2, b"1")], "undecided", id="bytes for a number"),
        pytest.param([read(0, 7), write(2, 1), read(4, 1)], "undecided", id="a value that nobody sent"),
        pytest.param([read(0, 7), write(2, 1), read(4, None)], "violated", id="a stale read beside it"),
        pytest.param([write(0, 1), write(2, 2)], "undecided", id="nothing was read"),
        pytest.param([write(0, 1, "timed out"), read(2, None)], "undecided", id="nothing was written"),
        pytest.param([write(0, 1), read(2, 1), Request(3, 1)], "undecided", id="an input of another kind"),
    ],
)  # fmt: skip
def test_linearizability(requests, verdict):
    assert check_linearizable(requests).verdict == verdict


def is_possible(requests, held=None):
    """Try every order."""
    left = [request for request in requests if request.outcome != "failed"]
    deadline = min((request.ended_at for request in left if request.ok), default=None)
    if deadline is None:
        return True
    for index, request in enumerate(left):
        given, rest = request.input, left[:index] + left[index + 1 :]
        if request.at > deadline:
            continue
        if isinstance(given, Read):
            fits = request.ok and request.value == held and is_possible(rest, held)
        else:
            fits = getattr(given, "expected", held) == held and is_possible(rest, given.value)
        if fits:
            return True
    return False


@pytest.mark.parametrize(
    "seeds", [range(1500), pytest.param(some_of(range(1500, 60_000)), marks=pytest.mark.long)]
)
def test_the_checker_agrees_with_brute_force(seeds):
    verdicts = Counter()
    for seed in seeds:
        random = Random(seed)
        shape = {
            "clients": random.randint(1, 4),
            "values": random.choice([None, 2, 3]),
            "cas": random.choice([0, 0.4]),
        }
        requests = history(seed, random.randint(2, 9), unknown=0.2, **shape)
        seen = [None, *(request.input.value for request in requests if not isinstance(request.input, Read))]
        requests = [replace(r, value=random.choice(seen)) if random.random() < 0.3 else r for r in requests]
        finding = check_linearizable(requests)
        verdicts[finding.verdict] += 1
        assert (finding.verdict != "violated") is is_possible(requests), seed
        assert finding.verdict != "violated" or not is_possible(finding.requests), seed
    assert min(verdicts["holds"], verdicts["violated"]) > len(seeds) / 10, verdicts


def test_a_stale_read_among_thousands_is_shown_with_the_two_writes_that_prove_it():
    requests = history(7, 2000)
    assert check_linearizable(requests)
    reads = [index for index, r in enumerate(requests) if r.ok and isinstance(r.input, Read)]
    stale = requests[reads[600]] = replace(requests[reads[600]], value=requests[reads[300]].value)
    finding = check_linearizable(requests)
    assert finding.culprits == (stale,)
    assert len(finding.requests) <= 5


def test_every_stale_read_is_a_culprit():
    requests = [write(0, 1), read(2, 1), write(4, 2), read(4.5, 1), read(6, 1), read(7, 2), read(8, None)]
    assert [request.at for request in check_linearizable(requests).culprits] == [6, 8]


def test_past_its_budget_the_checker_does_not_pass():
    finding = check_linearizable(history(1, 200), budget=100)
    assert (finding.verdict, bool(finding)) == ("undecided", False)


def etcd_log(text):
    invoked = {}
    for at, line in enumerate(text.splitlines()):
        process, kind, function, value = line.partition(" - ")[2].split(None, 3)
        numbers = [int(number) for number in re.findall(r"\d+", value)]
        if kind == ":invoke":
            given = {":read": Read, ":write": Write, ":cas": CompareAndSet}[function]("x", *numbers)
            invoked[process] = Request(at, 0, "timed out", input=given)
            continue
        call = invoked.pop(process)
        error = {":ok": "", ":fail": "returned False", ":info": "timed out"}[kind]
        yield replace(call, took_s=at - call.at, error=error, value=next(iter(numbers), None))
    yield from invoked.values()


@pytest.mark.corpus
@pytest.mark.long
def test_porcupines_etcd_logs_get_their_labels():
    folder = CORPUS / "data" / "jepsen-etcd"
    rows = list(csv.DictReader((folder / "labels.csv").read_text().splitlines()))
    assert len(rows) >= 100
    for row in rows:
        verdict = check_linearizable(list(etcd_log((folder / row["file"]).read_text()))).verdict
        assert verdict == {"true": "holds", "false": "violated"}[row["linearizable"]], row


@pytest.mark.parametrize(
    ("errors", "inputs", "found", "verdict", "reason"),
    [
        pytest.param(["", "timed out"], [1, 2], [1], "holds", "", id="an unknown write may be absent"),
        pytest.param(["", "timed out"], [1, 2], [1, 2], "holds", "", id="or present"),
        pytest.param(["", ""], [1, 2], [2], "violated", "1 of 2 acknowledged", id="one is lost"),
        pytest.param([""], [1], [b"1"], "undecided", "compare their types", id="another type"),
        pytest.param([""], ["é"], ["é".encode()], "holds", "", id="bytes for text"),
        pytest.param([""], [1], [1, 2], "undecided", "had not sent 1", id="a longer run came first"),
        pytest.param([""], [1], [2], "violated", "had not sent 1", id="a loss beside such a value"),
        pytest.param(["", ""], [1, 2], [1, 2, 2], "undecided", "duplicates, such as 2", id="stored twice"),
        pytest.param(["timed out"], [1], [], "undecided", "no write was acknowledged", id="none is acknowledged"),
        pytest.param(["", ""], [None, None], [None], "undecided", "same input", id="no inputs"),
        pytest.param(["", "timed out"], [1, 1], [1], "undecided", "same input", id="one could stand in for another"),
    ],
)  # fmt: skip
def test_lost_writes(errors, inputs, found, verdict, reason):
    requests = [Request(0, 1, error, input=given) for error, given in zip(errors, inputs, strict=True)]
    finding = check_no_lost_writes(requests, found)
    assert (finding.verdict, reason in finding.reason) == (verdict, True)


def test_duplicates_can_be_allowed():
    assert check_no_lost_writes([Request(0, 1, input=1)], [1, 1], allow_duplicates=True)


def test_unique_values_of_an_earlier_run_neither_hide_a_loss_nor_fail_the_check():
    earlier = list(itertools.islice(unique_values(), 5))
    *own, unsent = itertools.islice(unique_values(), 3)
    requests = [Request(0, 1, input=value) for value in own]
    assert check_no_lost_writes(requests, earlier).verdict == "violated"
    assert check_no_lost_writes(requests, [value.encode() for value in earlier + own]).verdict == "holds"
    assert check_no_lost_writes(requests, [*own, unsent]).verdict == "undecided"


KILL = FaultSpan("service/db", "kill db", 10, 11, 20, 21)


@pytest.mark.parametrize(
    ("other_traffic", "needs_reads", "problem"),
    [
        pytest.param([], False, "no call succeeded during or after `kill db`", id="the client stays dead"),
        pytest.param([write(9, 3, took_s=3)], False, "no call succeeded during or after `kill db`", id="sent before"),
        pytest.param([write(15, 3)], False, "", id="another client writes meanwhile"),
        pytest.param([write(25, 3)], True, "no read succeeded during or after `kill db`", id="nobody looks"),
        pytest.param([read(25, 1)], True, "", id="a read afterwards"),
    ],
)  # fmt: skip
def test_a_history_needs_a_success_during_or_after_each_fault(other_traffic, needs_reads, problem):
    dead = Recording([write(0, 1), read(2, 1), write(15, 2, "ConnectionError")], spans=[KILL])
    said = unobserved_fault([dead, Recording(other_traffic)], needs_reads=needs_reads)
    assert said.partition(",")[0] == problem


@pytest.mark.parametrize(
    ("call", "is_warned"),
    [
        pytest.param(write(15, 2), True, id="as quick as ever"),
        pytest.param(write(2, 2, "timed out"), True, id="failed before the fault"),
        pytest.param(write(15, 2, "timed out"), False, id="failed"),
        pytest.param(write(15, 2, took_s=6), False, id="slow"),
    ],
)
def test_faults_that_disturb_no_call_are_named(call, is_warned):
    assert bool(undisturbed([write(0, 1), call, write(30, 3)], [KILL])) is is_warned


def test_a_counter_example_names_each_traffic_and_uses_the_timelines_axis():
    with Traffic(bool, inputs=[Write("x", 1)], timeout="1m", name="east", origin=1.0) as writes:
        pass
    with Traffic(lambda _: None, inputs=[Read("x")], timeout="1m", name="west") as reads:
        pass
    with pytest.raises(AssertionError, match=rf"{reads.requests[0].at - 1:.3f} to \S+ s  west: Read"):
        writes.assert_linearizable(reads)


def test_traffic_records_inputs_and_outcomes_and_saves_them_for_jepsens_tools(tmp_path):
    def call(number):
        if number in (1, 2):
            raise (ConnectionRefusedError, TimeoutError)[number - 1]
        return number != 3

    with Traffic(call, inputs=range(5), rate=100, timeout="1m", no_effect=(ConnectionRefusedError,)) as calls:
        calls.wait(100)
    assert [request.outcome for request in calls.requests] == ["ok", "failed", "unknown", "failed", "ok"]
    with pytest.raises(AssertionError, match=r"(?s)1 of 2 acknowledged writes were lost.*4"):
        calls.assert_no_lost_writes([0, 2])
    entries = json.loads(calls.save_history(tmp_path / "history.json").read_text())
    assert [entry["index"] for entry in entries] == list(range(12))
    ends = {entry["value"]: entry["type"] for entry in entries if entry["f"] == "add"}
    assert ends == {0: "ok", 1: "fail", 2: "info", 3: "fail", 4: "ok"}
    assert (entries[-1]["f"], entries[-1]["value"]) == ("read", [0, 2])
    for _, own in itertools.groupby(sorted(entries, key=lambda e: e["process"]), lambda e: e["process"]):
        assert re.fullmatch("(invoke(ok|fail))*(invokeinfo)?", "".join(entry["type"] for entry in own))


@pytest.mark.parametrize("is_shared", [True, False])
def test_two_clients_are_checked_as_one_history(is_shared):
    def client(store):
        def call(operation):
            if isinstance(operation, Read):
                return store.get(operation.key)
            return store.update({operation.key: operation.value})

        return call

    store = {}
    with Traffic(client(store), inputs=[Write("x", 1)], timeout="1m") as writes:
        pass
    with Traffic(client(store if is_shared else {}), inputs=[Read("x")], timeout="1m") as reads:
        pass
    if is_shared:
        writes.assert_linearizable(reads)
    else:
        with pytest.raises(
            AssertionError, match=r"(?s)not linearizable.*Write\(key='x', value=1\).*Read.*None"
        ):
            writes.assert_linearizable(reads)


def test_generated_writes_all_differ():
    operations = list(itertools.islice(register_operations("a", "b"), 200))
    values = [one.value for one in operations if isinstance(one, Write)]
    assert 50 < len(values) == len(set(values)) < 150
    assert {one.key for one in operations} == {"a", "b"}


def test_a_seed_decides_the_schedule():
    schedule = draw(1, "abc", KINDS, 60, 2)
    assert schedule == draw(1, "abc", KINDS, 60, 2) != draw(2, "abc", KINDS, 60, 2)
    assert ({one.kind for one in schedule}, {one.target for one in schedule}) == (set(KINDS), set("abc"))
    assert all(1 <= one.hold_s <= 3 for one in schedule)
