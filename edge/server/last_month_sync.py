"""Keep syncing last month's spend with the store, since a bill is read and corrected afterwards.

No cap depends on that month, so the sync runs beside the usage saver, and no request waits for it.
"""

import asyncio
import secrets
from contextlib import closing, suppress
from itertools import count
from pathlib import Path
from typing import Final

from edge.money.shares import Item, Share, Sharing
from edge.money.storage.connection import UsageConnection, UsageFileError
from edge.money.transaction import commit_past_month
from edge.server.spend_link import SpendLink
from edge.store.connection import StoreFailure
from edge.store.settings import StorePlan

_INTERVAL_S: Final = 10.0


async def share_past_month(file: Path, plan: StorePlan, month: str) -> None:
    """Sync a past *month*'s spend in the usage *file* with the store every 10 s, until cancelled.

    Failures are ignored here, because the usage saver gets the same ones and reports them.
    """
    link = SpendLink(plan, month)
    writer = secrets.token_hex(8)
    credited: dict[Item, float] = {}
    try:
        with closing(UsageConnection(file)) as connection:
            for version in count(1):
                await asyncio.sleep(_INTERVAL_S)
                # Writing would create a deleted usage file again. The usage saver must be the one to find it
                # missing, because it warns about the new file and fills it from the store.
                if not await asyncio.to_thread(file.exists):
                    continue
                with suppress(StoreFailure, UsageFileError):
                    await link.exchange()
                    sharing = Sharing(
                        link.prefix,
                        writer,
                        version,
                        link.received,
                        sends_all=link.needs_all,
                        credited=credited,
                    )
                    news = await asyncio.to_thread(commit_past_month, connection, month, sharing)
                    for each in news:
                        if isinstance(each, Share) and each.writer == writer:
                            credited[each.item] = each.amount
                    link.on_saved(news)
                    if link.has_unsent:
                        await link.exchange()
    finally:
        await link.close()
