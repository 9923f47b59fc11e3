"""Estimate the billable units of speech, transcription and image requests, if the API reports none."""

import math
import re
from typing import Final

from edge.filters.metering.request_cost import RequestCost
from edge.money.prices.units import Units

SPEECH: Final = b"/audio/speech"
RECORDINGS: Final = (b"/audio/transcriptions", b"/audio/translations")
IMAGES: Final = (b"/images/generations", b"/images/edits", b"/images/variations")
MEDIA_ROUTES: Final = (SPEECH, *RECORDINGS, *IMAGES)

_CUE_END: Final = re.compile(rb" --> (?:(\d\d):)?(\d\d):(\d\d)[,.]\d{3}")

# Usual amounts, for estimates. Those of audio follow from OpenAI's prices by the token and by the minute.
_SPOKEN_TOKENS_PER_CHARACTER: Final = 1.4
_HEARD_TOKENS_PER_S: Final = 17
_TRANSCRIPT_TOKENS_PER_S: Final = 4
_IMAGE_TOKENS: Final = 4160  # a square image of high quality

# Generous amounts, for reservations.
_SLOWEST_SPEECH: Final = 4  # times as long as usual
_LEAST_SPOKEN_TOKENS: Final = 2000  # instructions can draw out a short text
_LEAST_AUDIO_BYTES_PER_S: Final = 750  # 6 kbit/s
_LEAST_RECORDING_S: Final = 3600  # silence compresses to nothing, and some APIs take a URL
_MOST_IMAGE_TOKENS: Final = 25_000


def usual_units(path: bytes, request: RequestCost) -> Units:
    """Estimate the billable units of a speech, transcription or image request with no usage report.

    The text of its prompt is not included.
    """
    if path.endswith(SPEECH):
        return {"output_tokens": math.ceil(request.characters * _SPOKEN_TOKENS_PER_CHARACTER)}
    if path.endswith(RECORDINGS):
        return _recording(request.audio_seconds)
    return {"output_tokens": request.choices * _IMAGE_TOKENS}


def most_units(path: bytes, request: RequestCost) -> Units:
    """Return a generous upper bound on the billable units of a speech, transcription or image request.

    The text of its prompt is not included. The result is empty for any other API *path*.
    """
    if path.endswith(SPEECH):
        spoken = request.characters * _SPOKEN_TOKENS_PER_CHARACTER * _SLOWEST_SPEECH
        return {"input_characters": request.characters, "output_tokens": max(spoken, _LEAST_SPOKEN_TOKENS)}
    if path.endswith(RECORDINGS):
        return _recording(max(_LEAST_RECORDING_S, request.upload_bytes / _LEAST_AUDIO_BYTES_PER_S))
    if path.endswith(IMAGES):
        return {"output_tokens": request.choices * _MOST_IMAGE_TOKENS}
    return {}


def with_media_parts(units: Units, path: bytes, request: RequestCost) -> Units:
    """Return the billable *units* plus the media units that the API *path* implies.

    For example, the output tokens of a speech request are also counted as audio output tokens, unless *units*
    already has that count.
    """
    implied: Units = {}
    if path.endswith(SPEECH):
        implied["input_characters"] = request.characters
        implied["output_audio_tokens"] = units["output_tokens"]
    elif path.endswith(IMAGES):
        implied["output_image_tokens"] = units["output_tokens"] - units.get("output_text_tokens", 0)
    elif path.endswith(RECORDINGS):
        implied["input_audio_tokens"] = units["input_tokens"]
        seconds = units.get("input_audio_seconds") or units.get("audio_seconds", 0)
        units = units | {"audio_seconds": seconds, "input_audio_seconds": seconds}
    return implied | units


def subtitle_seconds(text: bytes) -> int:
    """Return when the last cue in SRT or WebVTT text ends, or 0. The recording is at least that long."""
    cues = _CUE_END.findall(text)
    if not cues:
        return 0
    hours, minutes, seconds = cues[-1]
    return int(hours or 0) * 3600 + int(minutes) * 60 + int(seconds)


def _recording(seconds: float) -> Units:
    return {
        "audio_seconds": seconds,
        "input_tokens": math.ceil(seconds * _HEARD_TOKENS_PER_S),
        "output_tokens": math.ceil(seconds * _TRANSCRIPT_TOKENS_PER_S),
    }
