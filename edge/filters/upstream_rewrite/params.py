"""Apply the `params` option of `upstream_rewrite`, which adds, sets or drops fields in a JSON body.

An output token limit is sent under the name that the request's API uses.
"""

from typing import Final

import msgspec

from edge.chain import Request
from edge.config.params import output_ceiling
from edge.filters.default_params import LIMIT_KEYS, missing_defaults
from edge.filters.json_object import Members, encoded, fold_key, read_members
from edge.filters.upstream_rewrite.options import Params
from edge.telemetry.model_calls import api_path, is_free, output_limit_names

_MIN_THINKING_BUDGET: Final = 1024
_MAX_DIGITS: Final = 18


def with_params(request: Request, params: Params, *, is_openai: bool = False) -> bytes:
    """Return the request's JSON body with the configured default, set and dropped parameters applied.

    A set output limit is a ceiling, so the client's own limit stays if it is lower. A request that only
    counts tokens gains no field. Raises ValueError or RecursionError for an invalid body.
    """
    given = read_members(request.body)
    sent = [name for name, value in given.items() if value != encoded(None)]
    if params.default and not is_free(request):
        for name, default in missing_defaults(params.default, sent, api_path(request)).items():
            given[name] = encoded(default)
    added = {} if is_free(request) else params.set
    # Other spellings go too, since a lenient parser could prefer them.
    replaced = {fold_key(name) for name in (*added, *params.drop)}
    members = {key: value for key, value in given.items() if fold_key(key) not in replaced}
    for name, value in added.items():
        members[name] = encoded(value)

    ceiling = output_ceiling(added)
    if ceiling:
        members = {key: value for key, value in members.items() if fold_key(key) not in LIMIT_KEYS}
        names = output_limit_names(api_path(request))
        if names:
            # Chat has two names, and only the operator knows which one the upstream obeys.
            name = next((each for each in names if each in added), names[0])
            asked = max(_count(given, each) for each in names)
            limit = min(asked or ceiling, ceiling)
            members[name] = encoded(limit)
            if limit < asked:
                _fit_thinking_budget(members, limit)
    # OpenAI's reasoning models refuse Chat's older name, so it is sent there only if the client has used it.
    is_added = "max_tokens" in members and "max_tokens" not in sent
    if is_openai and is_added and api_path(request).endswith(b"/chat/completions"):
        members["max_completion_tokens"] = members.pop("max_tokens")
    return msgspec.json.encode(members)


def _fit_thinking_budget(members: Members, limit: int) -> None:
    """Lower `thinking.budget_tokens` if it is not below the output *limit*, which Anthropic refuses.

    The new budget is half the limit, to leave room for the answer, but at least 1024. With a limit of 1024 or
    less no valid budget exists, and the request is left unchanged.
    """
    if not bytes(members.get("thinking", b"")).startswith(b"{"):
        return
    thinking = read_members(members["thinking"])
    if _count(thinking, "budget_tokens") >= limit > _MIN_THINKING_BUDGET:
        thinking["budget_tokens"] = encoded(max(_MIN_THINKING_BUDGET, limit // 2))
        members["thinking"] = msgspec.Raw(msgspec.json.encode(thinking))


def _count(members: Members, name: str) -> int:
    """Return the JSON member *name* if it is a whole number without a sign, or else 0."""
    text = bytes(members.get(name, b""))
    return int(text) if len(text) <= _MAX_DIGITS and text.isdigit() else 0
