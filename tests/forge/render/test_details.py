import pytest

from forge.plan.details import Mark, detail_of, reported
from forge.render.details import detail_text


@pytest.mark.parametrize("mark", [mark for mark in Mark if mark is not Mark.NONE])
def test_every_mark_has_words(mark):
    assert detail_text(detail_of(mark, "value"))


def test_braces_in_a_message_stay_text():
    assert detail_text(reported("no {0} in {detail}")) == "no {0} in {detail}"
