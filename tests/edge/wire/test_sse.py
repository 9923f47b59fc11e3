"""Whether a request asks for a stream."""

import pytest

from edge.wire.sse import asks_for_stream


@pytest.mark.parametrize(
    ("body", "is_stream"),
    [
        pytest.param(b'{"stream":true}', True, id="plain"),
        pytest.param(b'{"stream"    :\n     true}', True, id="spaced"),
        pytest.param(b'{"stream":false,"a":true}', False, id="false"),
        pytest.param(b'{"metadata":{"stream":true}}', False, id="nested"),
        pytest.param(b'{"stream":false,"metadata":{"stream":true}}', False, id="false, then nested"),
        pytest.param(b'{"stream":true,"tools":[{"stream":{"type":"boolean"}}]}', True, id="true, then nested"),
        pytest.param(b'{"prompt":"\\ud83d","stream":true}', True, id="beside a lone surrogate"),
        pytest.param(b'{"stream":true,"prompt":"' + b"x" * 2000 + b'"}', True, id="before a long prompt"),
        pytest.param(b'{"a\\"stream":true}', False, id="the end of another key"),
        pytest.param(b'[{"stream":true}]', False, id="no object"),
        pytest.param(b'{"stream":true', False, id="no JSON"),
        pytest.param(b'{"stream":' + b"[" * 100_000, False, id="too deep"),
        pytest.param(b'--b\r\nContent-Disposition: form-data; name="stream"\r\n\r\ntrue\r\n--b--', True, id="form"),
    ],
)  # fmt: skip
def test_only_the_requests_own_field_counts(body, is_stream):
    assert asks_for_stream(body) is is_stream
