"""Secrets that no name announces, in a chart's values and in commands."""

import random
import string

import pytest

from forge.spec.redaction.origins import known_values
from forge.spec.redaction.shape import generated_words, looks_generated
from forge.spec.show import show
from tests.forge.spec.reading import HEAD, load_text

RANDOM = "k3J9x0QpL7vT2"


def with_values(values, inputs="[]"):
    step = f"{{type: helm, release: r, chart: c, values: {values}}}"
    return load_text(f"{HEAD}  inputs: {inputs}\n  stacks: {{s: {{steps: [{step}]}}}}\n")


@pytest.mark.parametrize(
    "values", ["{httpHeaderValue1: %s}", "{send: 'AUTH %s'}", "{url: 'https://example.org/ping/%s'}"]
)
def test_a_random_word_is_masked_under_any_name(values):
    loaded = with_values(values % RANDOM)
    assert RANDOM not in show(loaded)
    assert known_values(loaded).redactor().text(f"got {RANDOM}") == "got ***"


@pytest.mark.parametrize(
    ("key", "text"),
    [
        ("pullPolicy", "IfNotPresent"),
        ("type", "ClusterIP"),
        ("tag", "9f86d081884c"),
        ("chartSha256", "9f86d081884c"),
        ("sidecar", f"box@sha256:{'9f86d081' * 8}"),
        ("limit", "52428800ms"),
        ("watch", "validatingwebhookconfigurations"),
    ],
)
def test_a_setting_is_shown(key, text):
    loaded = with_values(f"{{{key}: '{text}'}}")
    assert text in show(loaded)
    assert known_values(loaded).redactor().text(text) == text


def test_a_public_input_is_shown_although_it_looks_random():
    loaded = with_values("{commit: '${env:C}'}", f"[{{name: C, default: {RANDOM}, secret: false}}]")
    assert f"commit: {RANDOM}" in show(loaded, resolved=True)


def test_an_embedded_file_is_hidden_but_its_lines_stay_in_logs():
    loaded = with_values(r'{config: "level verbose\ncommunity walnut"}')
    assert "walnut" not in show(loaded)
    assert "walnut" in show(loaded, reveal=True)
    assert known_values(loaded).redactor().text("level verbose") == "level verbose"


@pytest.mark.parametrize("arguments", ["-a, walnut", "-pwalnut", "-u, 'app:walnut'"])
def test_a_command_does_not_show_the_password_of_a_variable(arguments):
    service = f"{{name: a, image: i, env: {{PASSWORD: walnut}}, args: [redis-cli, {arguments}]}}"
    shown = show(load_text(f"{HEAD}  services: [{service}]\n"))
    assert ("walnut" in shown, "redis-cli" in shown) == (False, True)


@pytest.mark.parametrize(
    "values",
    [
        "{tls: {key: %s}}",
        "{webhook: {image: {registry: %s}}}",
        "{tolerations: [{key: %s, operator: Exists}]}",
        "{secret: {name: %s}}",
        "{adminPasswordKey: %s}",
    ],
)
def test_a_readable_value_under_no_certain_name_stays_out_of_the_set(values):
    assert "red-fox" not in known_values(with_values(values % "red-fox")).texts()


ALPHABETS = {
    "lower case": string.ascii_lowercase,
    "upper case": string.ascii_uppercase,
    "letters": string.ascii_letters,
    "digits": string.digits,
    "hex": "0123456789abcdef",
    "lower case and digits": string.ascii_lowercase + string.digits,
    "letters and digits": string.ascii_letters + string.digits,
    "base32": string.ascii_uppercase + "234567",
    "base64": string.ascii_letters + string.digits + "+/",
    "base64 for URLs": string.ascii_letters + string.digits + "-_",
    "Django's": string.ascii_lowercase + string.digits + "!@#$%^&*(-_=+)",
    "all symbols": string.ascii_letters + string.digits + string.punctuation,
}


@pytest.mark.parametrize("length", [12, 20])
@pytest.mark.parametrize("alphabet", ALPHABETS)
def test_under_one_percent_of_generated_passwords_are_missed(alphabet, length):
    chance = random.Random(0)
    passwords = ["".join(chance.choices(ALPHABETS[alphabet], k=length)) for _ in range(2000)]
    assert sum(password not in generated_words(password) for password in passwords) < 20


ORDINARY = """ReadWriteOnce en_US.UTF-8 smtp.mailtrap.io hello@example.com redis://127.0.0.1:6379/0 phpmyadmin
utf8mb4_unicode_ci myapp.wsgi:application ./scripts/k8s-e2e.sh /var/lib/postgresql/data 2024-01-01T00:00:00Z
PLAINTEXT://kafka-1:19092 pd0:2379,pd1:2379 107374182400 elasticsearch apps/v1beta1 $(POD_IP):7946"""


def test_words_and_numbers_do_not_look_generated():
    assert list(filter(looks_generated, ORDINARY.split())) == []
