"""`praxis-edge forget`, which withdraws the limits of a gateway that is gone."""

import argparse
import asyncio
import os
from pathlib import Path
from typing import Final

from edge.cli.output import print_text
from edge.config.limits import NO_LIMITS
from edge.keys.key_store import KeysUnchanged, configured_key_file, sharing_store
from edge.keys.sharing import SharedKeys
from edge.limits.documents import forgotten
from edge.server.first_sync import awaits_first_sync
from edge.store.connection import StoreFailure

_RUNNING_S: Final = 15  # ten of a gateway's polls


def forget_gateway(args: argparse.Namespace, config: Path) -> int:
    """Run `forget`: replace a gateway's document with an empty one. Raises KeysUnchanged."""
    file = configured_key_file(config, os.environ)
    plan = sharing_store(config, os.environ, file)
    if plan is None:
        raise KeysUnchanged(f"{config} shares no limits, since it has no store.keys_secret_file")
    source = asyncio.run(_forget(SharedKeys(plan, file), args.id))
    return print_text(f"The limits of {source} no longer apply. If that gateway starts again, they return.\n")


async def _forget(shared: SharedKeys, gateway: str) -> str:
    try:
        await shared.sync(is_new=awaits_first_sync(shared.file), sends_keys=False)
        document = shared.limits.known.documents.get(gateway)
        if document is None or document.limits == NO_LIMITS:
            raise KeysUnchanged(
                "no gateway with that ID states a limit: `praxis-edge -t` names those that left"
            )
        silent_for_s = await shared.keep_alive()
        if silent_for_s[gateway] < _RUNNING_S:
            raise KeysUnchanged(
                f"nothing was changed, because {document.source} is running: remove the limits from that "
                f"file, or stop the gateway and repeat this after {_RUNNING_S} s"
            )
        await shared.send_documents([forgotten(document)])
        await shared.sync(sends_keys=False)
    except StoreFailure as error:
        raise KeysUnchanged(f"the store cannot be reached ({error.describe()}): repeat this later") from None
    finally:
        await shared.close()
    return document.source
