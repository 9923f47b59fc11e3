"""CEL rules whose meaning the engines lack give the same verdicts as in kube-apiserver."""

import json
import re
from typing import Any

import pytest

from forge.embedded.api.schema.skipped_rules import collecting_skipped_rules
from forge.embedded.api.schema.structural import parse
from forge.embedded.api.schema.validate import validate
from tests.forge.kit.embedded_cluster import definition
from tests.kit.cel import needs_cel

TEXT = {"type": "string", "maxLength": 30}
LIST = {"type": "array", "maxItems": 5, "items": TEXT}
SET = LIST | {"x-kubernetes-list-type": "set"}
PORT = {"type": "object", "required": ["name"], "properties": {"name": TEXT, "tags": SET, "path": LIST}}
MAP = {"type": "object", "maxProperties": 5}
FIELDS = {
    "set": SET,
    "other-set": SET,
    "unset": SET,
    "list": LIST,
    "ports": LIST | {"items": PORT, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]},
    "rows": LIST | {"items": PORT},
    "groups": MAP | {"additionalProperties": SET},
    "env": MAP | {"additionalProperties": TEXT},
    "times": LIST | {"items": TEXT | {"format": "date-time"}},
    "text": TEXT,
}
AB, BA = ["a", "b"], ["b", "a"]
UNCHANGED = {
    "other-set": AB,
    "list": AB,
    "env": {"a": "a", "b": "c"},
    "times": ["2024-01-01T00:00:00Z"],
    "text": "é",
}
OLD = UNCHANGED | {
    "set": AB,
    "ports": [{"name": "a", "tags": AB}, {"name": "b", "path": AB}],
    "rows": [{"name": "a", "tags": AB}, {"name": "b"}],
    "groups": {"g": AB},
}
NEW = UNCHANGED | {
    "set": BA,
    "ports": [{"name": "b", "path": AB}, {"name": "a", "tags": BA}],
    "rows": [{"name": "a", "tags": BA}, {"name": "b"}],
    "groups": {"g": BA},
}
# Each holds for an update from OLD to NEW.
TRUE = [
    "self == oldSelf",
    "self.set == oldSelf.set // a comment",
    "!(self.set != oldSelf.set) && self.set == self.other__dash__set",
    "self.set == ['a', 'b'] && self.set != ['a', 'c'] && self.set != ['a'] && self.set == self.list",
    "['a', 'b'] != self.set && self.list != self.set && self.list != ['b', 'a']",
    "self.set[0] == 'b' && oldSelf.set[0] == 'a' && self.set.join('==') == 'b==a'",
    "self.ports == oldSelf.ports && self.ports[0] != oldSelf.ports[0] && self.ports[1] == oldSelf.ports[0]",
    "self.ports.map(p, p.name) != oldSelf.ports.map(p, p.name)",
    "self.ports.filter(p, true) != oldSelf.ports && self.rows.filter(r, true) == oldSelf.rows",
    "self.rows == oldSelf.rows && self.rows != [oldSelf.rows[1], oldSelf.rows[0]]",
    "self.rows.map(r, has(r.tags), r.tags) == [['a', 'b']]",
    "self.groups == oldSelf.groups && self.groups['g'] == ['a', 'b'] && self.groups.g == ['a', 'b']",
    "oldSelf.ports.all(p, p in self.ports && self.ports.exists(q, q == p))",
    "self.ports.exists(p, [['b', 'a']].all(p, p != ['a', 'b']))",
    "self.?set.orValue([]) == oldSelf.set && self.groups[?'g'].value() == oldSelf.set",
    "(has(self.set) ? self.set : []) == oldSelf.set ? true : false",
    "(self.set + ['c', 'a'])[2] == 'c' && size(self.set + self.list) == 2 && size(self.list + self.set) == 4",
    "self.ports + oldSelf.ports == self.ports && (self.ports + oldSelf.ports)[1].tags[0] == 'a'",
    "self.env.all(k, v, k <= v) && !self.env.all(k, v, k == v)",
    "self.env.exists(k, v, (k + v).endsWith('c')) && !self.env.exists(k, v, v == ')')",
    "self.list.existsOne(i, v, i == 1 && v == 'b') && !self.list.existsOne(i, v, i < 2)",
    "self.rows.all(i, r, self.rows.all(j, s, i == j || r.name != s.name))",
    "self.list.transformList(i, v, [i]) == [[0], [1]] && self.list.transformList(i, v, i > 0, v) == ['b']",
    "self.groups.all(k, v, v == oldSelf.groups[k])",
    "self.times.all(i, t, i == 0 && t < timestamp('2030-01-01T00:00:00Z'))",
    "cidr('10.1.2.3/8').ip() == ip('10.1.2.3') && cidr('::1/128').ip().family() == 6",
    "cidr('10.1.2.3/8').masked().ip() == ip('10.0.0.0')",
    "self.text.substring(0, 1) == 'é' && self.text.substring(1) == '' && self.text.substring(1, 1) == ''",
    "self.text.substring(0, 2) == '' || self.text == 'é'",
]
ERRORS = {
    "self.text.substring(0, 2) != ''": "index out of range: 2",
    "self.text.substring(-1) != ''": "index out of range: -1",
    "self.text.substring(1, 0) == ''": "invalid substring range. start: 1, end: 0",
    "self.ports.all(p, p.tags.size() > 0 && oldSelf.text != '')": "no such key: tags",
    "self.unset == oldSelf.set": "no such key: unset",
}
TRUE_WITH_OPTIONAL_OLD = [
    "!oldSelf.hasValue() || self.ports == oldSelf.value().ports",
    "!oldSelf.hasValue() || oldSelf.value().set != self.set",
]


def case(rule: str, error: str = "", **options: bool) -> Any:
    """Return the parameters for a rule and its negation, of which only the negation fails, or both do."""
    rule = f"{rule}\n"
    if "oldSelf" not in rule:  # otherwise it also runs when OLD is created
        rule = f"oldSelf.text == 'é' && ({rule})"
    rules = [{"rule": rule, "message": "rule", **options}]
    refusals = [f"{error} evaluating rule: rule"]
    if not error:
        has_old = "!oldSelf.hasValue() || " if options else ""
        rules.append({"rule": f"{has_old}!({rule})", "message": "negation", **options})
        refusals = ["negation"]
    spec = {"type": "object", "properties": FIELDS, "x-kubernetes-validations": rules}
    return pytest.param({"type": "object", "properties": {"spec": spec}}, refusals, id=rule.strip())


CASES = [
    *map(case, TRUE),
    *(case(rule, error) for rule, error in ERRORS.items()),
    *(case(rule, optionalOldSelf=True) for rule in TRUE_WITH_OPTIONAL_OLD),
]
DURATION, NUMBER, INTEGER = TEXT | {"format": "duration"}, {"type": "number"}, {"type": "integer"}
TIME = TEXT | {"format": "date-time"}
# A field's own rule, with a value that it accepts and one that it refuses.
ON_A_FIELD = [
    (DURATION, "self >= duration('1s')", "90s", "10ms"),
    (DURATION, "self < duration('25h')", "1d", "1w"),
    (DURATION, "self + duration('1s') < duration('1m')", "58s", "59s"),
    (DURATION, "self.getSeconds() > 60", "2m", "1m"),
    (TIME, "self > timestamp('2024-01-01T00:00:00Z')", "2025-01-01T00:00:00Z", "2023-01-01T00:00:00Z"),
    (TEXT | {"format": "date"}, "self.getFullYear() == 2025", "2025-03-01", "2024-03-01"),
    (LIST | {"items": DURATION}, "self.all(d, d >= duration('1s'))", ["1s", "1h"], ["1s", "1ms"]),
    (LIST | {"items": DURATION}, "self.size() == 1", ["1s"], []),
    (MAP | {"additionalProperties": DURATION}, "self.a < duration('1s')", {"a": "1ms"}, {"a": "2s"}),
    (NUMBER, "self <= 1", 0.5, 1.5),
    (NUMBER, "0 < self && self <= 1u", 1, 0),
    (NUMBER, "self * 2.0 > 1", 1, 0.25),
    (INTEGER, "self >= 1.5", 2, 1),
    (NUMBER, "(self > 1 ? '<' : 'b') == '<' && self<=[1, 3][1] - 1 != false", 2, 2.5),
    (LIST | {"items": NUMBER}, "self.all(n, n < 1) && self.size() > 0.5", [0.5], []),
]


@needs_cel
@pytest.mark.parametrize(("schema", "refusals"), CASES)
def test_the_verdict_of_the_embedded_api(schema, refusals):
    with collecting_skipped_rules() as warnings:
        causes = validate({"spec": NEW}, parse(schema), {"spec": OLD})
    assert [cause.message.removeprefix('Invalid value: "object": ') for cause in causes] == refusals
    assert warnings == []


@needs_cel
@pytest.mark.parametrize(("field", "rule", "good", "bad"), ON_A_FIELD, ids=[row[1] for row in ON_A_FIELD])
def test_the_rule_of_a_time_or_a_number(field, rule, good, bad):
    field = field | {"x-kubernetes-validations": [{"rule": rule, "message": "rule"}]}
    schema = parse({"type": "object", "properties": {"value": field}})
    with collecting_skipped_rules() as warnings:
        assert validate({"value": good}, schema) == []
        (cause,) = validate({"value": bad}, schema)
    assert (cause.message.endswith(": rule"), warnings) == (True, [])


@pytest.mark.apiserver
def test_kubernetes_judges_times_and_numbers_alike(control_plane):
    def create(document):
        return control_plane.run("kubectl", "create", "-f", "-", stdin=json.dumps(document))

    fields, good_values, bad_values = {}, {}, {}
    for number, (field, rule, good, bad) in enumerate(ON_A_FIELD):
        name = f"case{number}"
        fields[name] = field | {"x-kubernetes-validations": [{"rule": rule, "message": "rule"}]}
        good_values[name], bad_values[name] = good, bad
    create(definition("bounds", "Bound", {"type": "object", "properties": fields}))
    control_plane.run("kubectl", "wait", "--for=condition=Established", "crd/bounds.lab.test")
    head = {"apiVersion": "lab.test/v1", "kind": "Bound", "metadata": {"generateName": "b"}}
    create(head | good_values)
    with pytest.raises(AssertionError) as refused:
        create(head | bad_values)
    assert sorted(re.findall(r"\* (case\d+): Invalid value.*: rule", str(refused.value))) == sorted(fields)


@pytest.mark.apiserver
@pytest.mark.long
def test_the_verdicts_of_kubernetes(control_plane):
    def kubectl(verb, document):
        return control_plane.run("kubectl", verb, "-f", "-", stdin=json.dumps(document))

    cases = {f"case{number}": each.values for number, each in enumerate(CASES)}
    fields = {name: schema["properties"]["spec"] for name, (schema, _) in cases.items()}
    head = {"apiVersion": "lab.test/v1", "kind": "Verdict", "metadata": {"name": "v"}}
    kubectl("create", definition("verdicts", "Verdict", {"type": "object", "properties": fields}))
    control_plane.run("kubectl", "wait", "--for=condition=Established", "crd/verdicts.lab.test")
    kubectl("create", head | dict.fromkeys(cases, OLD))
    with pytest.raises(AssertionError) as refused:
        kubectl("replace", head | dict.fromkeys(cases, NEW))
    told = re.findall(r'\* (case\d+): Invalid value: (?:"object": )?(.*)', str(refused.value))
    assert sorted(told) == sorted((name, refusal) for name, (_, (refusal,)) in cases.items())
