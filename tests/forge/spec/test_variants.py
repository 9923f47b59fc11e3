"""One forge.yaml serves the variants of a CI matrix."""

import pytest

from forge.spec.files import FolderFiles
from forge.spec.problems import ConfigErrors
from forge.spec.show import show
from tests.forge.spec.reading import load_text

LAB = """\
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: lab}
spec:
  inputs: [%s]
  network: {loadBalancer: {type: %s}}
  clusters:
    - name: dev
      kindConfig: kind-${env:LAYOUT}.yaml
"""


def load(folder, environ, declared="{name: LAYOUT, default: ipv4}", balancer="metallb", more=""):
    for family in ("ipv4", "ipv6", "dual"):
        (folder / f"kind-{family}.yaml").write_text(f"networking: {{ipFamily: {family}}}")
    return load_text(LAB % (declared, balancer) + more, "forge.yaml", environ, FolderFiles(folder))


@pytest.mark.parametrize(
    ("layout", "balancer", "warnings"),
    [
        (None, "metallb", []),
        ("ipv6", "metallb", ["FG0983"]),
        ("dual", "metallb", ["FG0983"]),
        ("ipv6", "none", []),
    ],
)
def test_an_input_chooses_the_kind_config_and_metallb_warns_of_ipv6(tmp_path, layout, balancer, warnings):
    loaded = load(tmp_path, {"LAYOUT": layout} if layout else {}, balancer=balancer)
    assert loaded.environment.spec.clusters[0].kind_config == {"networking": {"ipFamily": layout or "ipv4"}}
    assert [warning.code for warning in loaded.warnings] == warnings


@pytest.mark.parametrize(
    ("declared", "environ", "message"),
    [
        ("", {"LAYOUT": "ipv4"}, "is not declared"),
        ("{name: LAYOUT}", {}, "is not set"),
        ("{name: LAYOUT, secret: true}", {"LAYOUT": "ipv4"}, "is secret"),
        ("{name: LAYOUT}", {"LAYOUT": "typo"}, '"kind-typo.yaml" does not exist'),
        ("{name: LAYOUT}", {"LAYOUT": "x/../../../up"}, "outside"),
    ],
)
def test_a_wrong_choice_is_refused(tmp_path, declared, environ, message):
    with pytest.raises(ConfigErrors) as caught:
        load(tmp_path, environ, declared)
    assert message in caught.value.problems[0].message


def test_config_show_masks_a_builds_secret(tmp_path):
    image = "  images: [{name: app, build: {context: ., secrets: [{id: npm, value: canary}]}}]\n"
    shown = str(show(load(tmp_path, {}, more=image)))
    assert "npm" in shown
    assert "canary" not in shown
