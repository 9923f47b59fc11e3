"""Access to the shared store for `usage` and `reprice`, without a running gateway.

Every function blocks.
"""

import asyncio
import os
from collections.abc import Iterable
from pathlib import Path

from pydantic import ValidationError

from edge.config import document
from edge.config.expand import LoadContext
from edge.config.load import read_text
from edge.config.store import StoreOptions
from edge.filters.secret_reader import FilterConfigError, SecretReader
from edge.money.shares import Breakdown, Share, Sharing
from edge.money.storage.usage_file import UsageFileError
from edge.store.plan import StoreConfigError, plan_store


class StoreUnusable(UsageFileError):
    """The store is misconfigured or cannot be reached. The message gives the reason."""


def store_setting(config: Path) -> object:
    """Return the unvalidated `store` section of the file *config*, or None. Raises ConfigRejected."""
    value = document.read(str(config), read_text(config)).value
    return value.get("store") if isinstance(value, dict) else None


def configured_store(config: Path) -> StoreOptions | None:
    """Return the `store` of *config*, if it has one. Raises ConfigRejected or StoreUnusable."""
    store = store_setting(config)
    if store is None:
        return None
    try:
        return StoreOptions.model_validate(store, context=LoadContext(os.environ, config.parent.resolve()))
    except ValidationError:
        raise StoreUnusable(f"{config} has an invalid store: check it with -t") from None


def exchange(store: StoreOptions, month: str, news: Iterable[Share | Breakdown] = ()) -> Sharing:
    """Send the spend records *news* to the store, and fetch the gateways' records for *month*.

    The result also has the other gateways' reservations for running requests. Raises StoreUnusable if the
    store is misconfigured or cannot be reached.
    """
    from edge.server.spend_link import SpendLink  # imports redis-py, which is slow
    from edge.store.connection import StoreFailure

    async def run(link: SpendLink) -> Sharing:
        link.on_saved(news)
        try:
            await link.exchange()
        finally:
            await link.close()
        return Sharing(link.prefix, received=link.received, reservations=link.others)

    try:
        return asyncio.run(run(SpendLink(plan_store(store, SecretReader().read), month)))
    except (FilterConfigError, StoreConfigError) as unusable:
        raise StoreUnusable(unusable.why) from None
    except StoreFailure as error:
        raise StoreUnusable(f"the store cannot be used ({error.describe()})") from None
