"""An input sets the length of a list, and whether an image is part of the lab."""

import pytest

from forge.spec.problems import ConfigErrors
from tests.forge.spec.reading import HEAD, load_text

WORKERS = """\
  inputs: [{name: WORKERS, default: "1", secret: false}]
  lists: {workers: {count: "${env:WORKERS}"}}
  clusters: [{name: hub}, {repeat: i in lists.workers, name: "w{{ i }}"}]
"""


def load(text, **inputs):
    return load_text(HEAD + text, environ=inputs)


@pytest.mark.parametrize(("count", "names"), [(None, "hub w1"), ("3", "hub w1 w2 w3"), ("0", "hub")])
def test_the_number_of_clusters_comes_from_an_input(count, names):
    loaded = load(WORKERS, **({"WORKERS": count} if count else {}))
    assert [cluster.name for cluster in loaded.environment.spec.clusters] == names.split()
    assert loaded.inputs == {"WORKERS": count or "1"}


@pytest.mark.parametrize("count", ["", "-1", "two", "257", "1.5"])
def test_a_count_that_is_no_small_number_is_refused(count):
    with pytest.raises(ConfigErrors) as raised:
        load(WORKERS, WORKERS=count)
    assert "count must be a whole number" in raised.value.problems[0].message


def images(when, build):
    text = f"  inputs: [{{name: BUILD}}]\n  images:\n    - name: app:1\n      when: {when}\n"
    return [image.name for image in load(text, BUILD=build).environment.spec.images]


@pytest.mark.parametrize(
    ("when", "build", "is_kept"),
    [
        ("${env:BUILD}", "true", True),
        ('"${env:BUILD}"', "true", True),
        ("${env:BUILD}", "false", False),
        ("${env:BUILD}", "", False),
        ("${env:BUILD}", "0", False),
        ("${env:BUILD} == 1", "1", True),
        ("${env:BUILD} == 1", "0", False),
    ],
)
def test_an_image_is_left_out_unless_its_condition_holds(when, build, is_kept):
    assert images(when, build) == (["app:1"] if is_kept else [])


@pytest.mark.parametrize("build", ["maybe", "2"])
def test_a_value_that_is_no_condition_is_refused(build):
    with pytest.raises(ConfigErrors):
        images("${env:BUILD}", build)
