"""The changed fields of a Kubernetes object, as `plan --diff` shows them."""

import pytest

from forge.plan.reports.object_diff import field_changes


@pytest.mark.parametrize(
    ("command", "is_shown"),
    [("mysql -p{}", False), ("redis -a {}", False), ("erl --cookie {}", False), ("app --level={}", True)],
)
def test_an_argument_of_a_container_is_masked_if_it_may_be_a_secret(command, is_shown):
    before, after = (
        {"spec": {"containers": [{"name": "c", "args": command.format(word).split()}]}}
        for word in ("open", "shut")
    )
    (change,) = field_changes(before, after, ())
    assert ("open" in change.before, "shut" in change.after) == (is_shown, is_shown)
