"""Request IDs are unique, of fixed length and prefixed."""

from edge.telemetry.request_ids import RequestIdGenerator

PREFIX = "0123456789abcdef"


def test_ids_are_distinct_and_of_one_length() -> None:
    ids = RequestIdGenerator(PREFIX)
    made = [ids.new() for _ in range(600)]
    assert len(set(made)) == 600
    assert {(len(each), each[:16]) for each in made} == {(32, PREFIX)}
    assert int(made[-1][16:], 16) == 600
