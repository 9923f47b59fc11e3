"""Every output takes the same names for secret."""

import pytest

from forge.plan.reports.object_diff import field_changes
from forge.spec.problems import ConfigErrors
from forge.spec.redaction.logs import LogRedactor
from forge.spec.redaction.origins import KnownValues, known_values
from forge.spec.show import show
from tests.forge.spec.reading import HEAD, load_text

CERTAIN = ["password", "PGPASSWORD", "erlangCookie", "webhookUrl", "apiKey", "DB_PASS", "SENTRY_DSN", "client_secret"]  # fmt: skip
CERTAIN += ["dockerconfigjson", "slack_api_url", "GITHUB_PAT", "AZURE_STORAGE_CONNECTION_STRING"]
POSSIBLE = ["key", "auth", "webhook", "seed", "license", "signature", "otp", "accessCode", "passwordFile"]
POSSIBLE += ["encrypt", "COOKIE_DOMAIN", "TOKEN_ISSUER"]
HARMLESS = ["repository", "secretName", "existingSecret", "topologyKey", "keycloak", "ping", "encoder", "author"]  # fmt: skip
HARMLESS += ["MAX_TOKENS", "compass", "path", "encrypted"]


def lab(values, step="version: '1'"):
    return f"{HEAD}  stacks: {{s: {{steps: [{{type: helm, release: r, chart: c, values: {values}, {step}}}]}}}}\n"


def excerpts(text, **environ):
    with pytest.raises(ConfigErrors) as raised:
        load_text(text, environ=environ)
    return "\n".join(problem.excerpt.text for problem in raised.value.problems)


@pytest.mark.parametrize("name", [*CERTAIN, *POSSIBLE, *HARMLESS])
def test_the_outputs_agree(name):
    values = f"{{{name}: walnut}}"
    outputs = {
        "config show": show(load_text(lab(values))),
        "an argument": show(load_text(lab(f"{{args: ['--{name}=walnut']}}"))),
        "a plan": repr(field_changes({}, {"spec": {name: "walnut"}}, ())),
        "an error": excerpts(lab(values, "wait: 3")),
    }
    assert {output: "walnut" in text for output, text in outputs.items()} == dict.fromkeys(
        outputs, name in HARMLESS
    )


@pytest.mark.parametrize("name", [*CERTAIN, *POSSIBLE, "repository", "secretName"])
def test_logs_are_searched_only_for_certain_names(name):
    known = known_values(load_text(lab(f"{{{name}: walnut}}")))
    assert ("walnut" in known.redactor().text("got walnut")) == (name not in CERTAIN)
    assert ("hazel" in LogRedactor([]).text(f"{name}=hazel")) == (name not in CERTAIN)


@pytest.mark.parametrize("name", ["PAGERDUTY_ROUTING_KEY", "DBPASS", "APP_KEYS", "SLACK_WEBHOOK"])
def test_the_value_of_a_pods_variable_is_masked_in_logs(name):
    known = KnownValues()
    known.add_credentials(name, "walnut")
    assert known.redactor().text("got walnut") == "got ***"


@pytest.mark.parametrize("line", ["secret/db-password: not created yet", "max_tokens=100", "PWD=/srv"])
def test_ordinary_text_stays(line):
    assert LogRedactor([]).text(line) == line


def test_an_error_shows_references_and_an_inputs_name():
    assert "repository: '{{ cluster.properties.repo }}'" in excerpts(
        lab("{repository: '{{ cluster.properties.repo }}'}", "wait: 3")
    )
    assert "{name: WORD, default: ***, secret: ***}" in excerpts(
        f"{HEAD}  inputs: [{{name: WORD, default: walnut, secret: 3}}]\n"
    )


@pytest.mark.parametrize(("mark", "is_private"), [("", True), (", secret: false", False)])
def test_a_capture_of_a_private_input_stays_out_of_the_state(mark, is_private):
    text = lab('{word: "${env:WORD}"}') + f"  inputs: [{{name: WORD{mark}}}]\n"
    assert (
        known_values(load_text(text, environ={"WORD": "walnut"})).redactor().holds_secret("a walnut")
        == is_private
    )
