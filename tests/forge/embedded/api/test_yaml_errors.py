"""A YAML error names the line that kube-apiserver names."""

import pytest

from forge.embedded.api.encoding import goyaml


@pytest.mark.parametrize(
    ("text", "message"),
    [
        pytest.param("a: [", "yaml: line 1: did not find expected node content", id="the parser's"),
        pytest.param("a: 1\nb: c: d\n", "yaml: line 2: mapping values are not allowed", id="the scanner's"),
    ],
)
def test_the_line_of_an_error(text, message):
    with pytest.raises(goyaml.YamlError, match=message):
        goyaml.parse(text)
