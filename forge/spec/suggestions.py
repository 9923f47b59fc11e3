"""Suggest corrections for typos."""

from collections.abc import Collection
from difflib import get_close_matches


def nearest(word: str, options: Collection[str]) -> str:
    """Return the closest option, or an empty string if none is similar."""
    folded = {option.lower().replace("-", "").replace("_", ""): option for option in options}
    plain_word = word.lower().replace("-", "").replace("_", "")
    found = get_close_matches(plain_word, folded, 1, 0.6)
    found = found or [key for key in folded if len(key) > 2 and plain_word.startswith(key)]
    return folded[found[0]] if found else ""


def did_you_mean(word: str, options: Collection[str]) -> str:
    """Return a hint that suggests the option closest to a mistyped *word*, or else lists all options.

    The hint is empty if no option is close and there are none, or more than 25.
    """
    near = nearest(word, options)
    if near:
        return f'did you mean "{near}"?'
    return f"available: {', '.join(sorted(options))}" if 0 < len(options) <= 25 else ""
