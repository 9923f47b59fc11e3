"""Replace the gateway's item IDs in a Responses API request's `input` with the providers' own."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

import msgspec

from edge.filters.json_object import Members, encoded, read_elements, read_members, read_value
from edge.routing.sessions.response_ids import ITEM_ID_FIELDS, ITEM_MARK, StoredResponse, is_item_id

_MARK: Final = ITEM_MARK.encode()
_MAX_FOREIGN_ID: Final = 48  # OpenAI refuses more than 64 characters


class NotFound(Exception):
    """A request names a Responses API response or item ID that the gateway did not issue to its tenant."""


@dataclass(slots=True)
class NamedItems:
    """The stored Responses API items that a request refers to by ID, which constrain its routing.

    Attributes:
        required: Items whose content only their provider has, so the request must go there.
        preferred: Reasoning items that perhaps only their provider can look up or decrypt.
    """

    required: list[StoredResponse] = field(default_factory=list)
    preferred: list[StoredResponse] = field(default_factory=list)


def resolve_items(
    members: Members, decode: Callable[[str], StoredResponse | None], named: NamedItems, *, checks_all: bool
) -> bool:
    """Replace the gateway's item IDs in a request body's `input` with the providers' own IDs.

    Items that tie the request to a provider are added to *named*. Returns False if `input` has no ID from the
    gateway. Raises NotFound; with *checks_all*, also for a reference by a provider's own ID.
    """
    text = bytes(members.get("input", b""))
    if not text.startswith(b"[") or not (checks_all or _MARK in text):
        return False
    has_marks = _MARK in text
    items = read_elements(text)
    for at, raw in enumerate(items):
        text = bytes(raw)
        if text.startswith(b"{") and (checks_all or _MARK in text):
            item = read_members(text)
            _resolve(item, decode, named, checks_all=checks_all)
            items[at] = msgspec.Raw(msgspec.json.encode(item)) if _MARK in text else raw
    if has_marks:
        members["input"] = msgspec.Raw(msgspec.json.encode(items))
    return has_marks


def _resolve(
    item: Members, decode: Callable[[str], StoredResponse | None], named: NamedItems, *, checks_all: bool
) -> None:
    """Replace the gateway's IDs in one Responses API input item with the provider's own IDs.

    An item that only refers to stored content is added to `named.required`, and a reasoning item to
    `named.preferred`. Any other item can go to any provider, so a replayed history can still fail over.
    Raises NotFound if a required ID cannot be decoded.
    """
    kind = read_value(item, "type")
    is_reference = kind == "item_reference" or (kind is None and "role" not in item)
    for name in ITEM_ID_FIELDS:
        public_id = read_value(item, name)
        if not isinstance(public_id, str) or not (is_item_id(public_id) or (checks_all and is_reference)):
            continue
        stored = decode(public_id)
        if is_reference or (kind == "mcp_approval_response" and name == "approval_request_id"):
            if stored is None:
                raise NotFound
            named.required.append(stored)
        elif stored and kind == "reasoning":
            named.preferred.append(stored)
        item[name] = encoded(public_id[:_MAX_FOREIGN_ID] if stored is None else stored.id)
