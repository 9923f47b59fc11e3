"""Time a paid stream, to find the seconds in which its model may have worked without showing it.

The clock runs only before the first output, during a summary of reasoning, and in a silence that interrupts
reasoning or a tool call.
"""

from collections.abc import Callable
from typing import Final

from edge.money.tokens.token_usage import UsageReader

LEAST_SAMPLE_S: Final = 0.5
"""A quicker answer may come from a cache, and says nothing about an upstream's pace."""
_SILENCE_S: Final = 2.0  # a shorter pause is the pace of the visible output
_SPAN_S: Final = 0.1  # events that are closer together are parsed and timed as one


class TimedReader(UsageReader):
    """A UsageReader that also notes when a stream's events arrive."""

    def __init__(self, bytes_per_token: int) -> None:
        super().__init__(bytes_per_token)
        self._clock: Callable[[], float] | None = None
        self._first_event_at: float | None = None
        self._work_began_at: float | None = None
        self._bytes_at_first = 0
        self._is_start_known = False
        self._last_event_at = 0.0
        self._timed_until = 0.0

    def time_events(self, clock: Callable[[], float]) -> None:
        """From now on, note when a stream's events arrive, in case its cost must be estimated."""
        if self.streams:
            self._clock = clock

    def observe(self, data: bytes, is_framed: bool) -> None:
        clock = self._clock
        # Comments and Anthropic's pings keep a stalled stream open, and are no sign of work.
        if clock is None or data.count(b"data:") <= data.count(b"event: ping"):
            super().observe(data, is_framed)
            return
        now = clock()
        if self._first_event_at is None:
            self._first_event_at = self._last_event_at = self._timed_until = now
        silence_s = now - self._last_event_at
        is_counted = True
        if now - self._timed_until >= _SPAN_S:
            self.catch_up()
            span_s = self._hidden_span_s(now)
            self.hidden_s += span_s
            self._timed_until = now
            is_counted = span_s > 0
        self._last_event_at = now
        super().observe(data, is_framed)
        if silence_s >= _SILENCE_S and not is_counted:
            self.catch_up()
            if self.may_hide_reasoning:  # a summary comes after the reasoning that it sums up
                self.hidden_s += silence_s
        if self._work_began_at is None:
            self._note_first_work(now)

    def _note_first_work(self, now: float) -> None:
        """Note whether the wait for the first token ends at *now*."""
        self.catch_up()
        if not self.has_shown_work:
            return
        self._work_began_at, self._bytes_at_first = now, self.shown_bytes
        # Anthropic reports the prompt, and later opens an empty block when it begins to think.
        if self.tokens is not None and not self.has_final_report and not self.shown_bytes:
            self._is_start_known = True
            self.hidden_s, self._timed_until = 0.0, now

    def pace_of(self, output: int, seconds: float) -> float:
        """Return the tokens a second of a whole answer that took *seconds*, without its first wait.

        That wait may have hidden reasoning, so the time after it is credited only with the text that it
        showed, unless the API said when its work began.
        """
        overall = output / seconds
        began_at = self._work_began_at
        if began_at is None:
            return overall
        work_s = self._last_event_at - began_at
        if not self._is_start_known:
            output = min(output, (self.shown_bytes - self._bytes_at_first) // self.bytes_per_token)
        return max(overall, output / work_s) if work_s >= LEAST_SAMPLE_S else overall

    def hidden_seconds(self, reply_at: float, until: float) -> float:
        """Return the seconds up to *until* in which the API may have generated tokens unseen."""
        first_at = self._first_event_at
        if first_at is None:
            return until - reply_at if self.may_hide_reasoning else 0.0
        hidden_s = self.hidden_s + self._hidden_span_s(until)
        if self.tokens is None or not self.tokens[1]:
            hidden_s += first_at - reply_at
        # An API may hold back a tool's argument until it is complete. Once it arrives, it is counted.
        silence_s = until - self._last_event_at
        if self.open_tool_calls and self.is_answering and silence_s >= _SILENCE_S:
            hidden_s += silence_s
        return hidden_s

    def _hidden_span_s(self, now: float) -> float:
        """Return the seconds of possibly hidden reasoning that end at *now* and are not yet in `hidden_s`.

        Silence after the answer's text is a stall. Raw reasoning is timed only in a silence, since some APIs
        send summaries in the same field.
        """
        if self.may_hide_reasoning:
            return now - self._timed_until
        silence_s = now - self._last_event_at
        return silence_s if silence_s >= _SILENCE_S and not self.is_answering else 0.0
