"""How long a server counts as silent."""

from edge.clusters.silence import Silence


def wait(silence, seconds):
    for _ in range(seconds):
        silence.advance(1, has_output=False)


def test_silence_counts_only_while_a_check_waits_and_nothing_arrives():
    silence = Silence()
    wait(silence, 100)
    assert not silence.is_down
    silence.is_asked = True
    wait(silence, 29)
    assert (silence.is_down, silence.is_frozen) == (True, False)
    silence.advance(1, has_output=True)
    assert not silence.is_down
    wait(silence, 30)
    assert silence.is_frozen
    silence.note_answer()
    wait(silence, 30)
    assert not silence.is_down


def test_a_pause_of_the_gateway_is_not_the_servers_silence():
    silence = Silence(is_asked=True)
    silence.advance(3600, has_output=False)
    assert not silence.is_down
