"""`praxis-edge key`, which works on files and needs no running gateway."""

import argparse
import os
import sys
import time
from pathlib import Path
from typing import NamedTuple

from edge.cli.output import print_text
from edge.cli.reports import key_report
from edge.filters.api_key_auth.key_file import revocations_file
from edge.filters.api_key_auth.people import users_file
from edge.keys.file_access import reader_at_risk
from edge.keys.key_store import (
    KeysUnchanged,
    configured_key_file,
    configured_models,
    create_key,
    expiry_time,
    first_mistake,
    list_keys,
    may_have_other_edges,
    revoke_keys,
    sharing_store,
)
from edge.keys.names import read_names
from edge.server.first_sync import awaits_first_sync
from edge.store.settings import StorePlan


class _Outcome(NamedTuple):
    """The result of an attempt to merge a key file with the store that several gateways share.

    Attributes:
        is_shared: True if the gateway's configuration shares keys through a store, so a merge was tried.
        failure: Why the merge failed; empty if it worked.
        warnings: Messages for the user about a merge that worked.
        has_other_secret: True if some gateway signs its key records with a different `keys_secret_file`, and
            so ignores this gateway's records.
        has_kept_keys: True if new keys were not sent, because no gateway has published the file's limits.
    """

    is_shared: bool
    failure: str = ""
    warnings: tuple[str, ...] = ()
    has_other_secret: bool = False
    has_kept_keys: bool = False


def edit_keys(args: argparse.Namespace, config: Path) -> int:
    """Run `key create`, `key list` or `key revoke`, and return the exit code.

    A new key is printed alone on stdout, so that a shell can capture it.
    """
    file = args.keys_file or configured_key_file(config, os.environ)
    if args.action == "list":
        return print_text(key_report(list_keys(file), time.time(), as_json=args.json, names=read_names(file)))
    reader = reader_at_risk(file)
    if reader is not None:
        raise KeysUnchanged(
            f"no key was changed, because {reader} could no longer read {file}, and a gateway that runs as "
            "that would keep the old keys: run this as the gateway's user, or as root"
        )
    folder = file.absolute().parent
    configs = (
        config,
        folder / "praxis.yaml",
        folder.parent / "edge.yaml",
    )  # a site keeps its keys in secrets/
    if args.action == "revoke":
        return _revoke(args, file, configs)
    expires = None if args.expires is None else expiry_time(args.expires, time.time())
    is_new = awaits_first_sync(file)
    if args.users_from is not None:
        _check_caps(file, configs)
    key = create_key(file, args.tenant, expires, args.models, args.users_from)
    sys.stderr.write(f"Added the key's hash to {file}. The key itself cannot be shown again.\n")
    if args.users_from is not None:
        sys.stderr.write(f"The header's name is in {users_file(file)}. Keep that file beside the key file.\n")
    outcome = _share(file, configs, is_new=is_new, sends_keys=True)
    if outcome.has_kept_keys:
        _warn("other gateways get this key, with its limits, once this gateway has loaded its current file")
    if outcome.has_other_secret:
        _warn("a gateway with another store.keys_secret_file will not get this key")
    failure = outcome.failure
    if failure:
        _warn(f"{failure}; other gateways get the key once this one reaches the store")
    mistake = None if args.keys_file else first_mistake(config, os.environ)
    if mistake is not None:
        _warn(f"no gateway accepts this key until you fix {mistake}")
    if args.models:
        _warn_of_unknown_models(args.models, config)
    return print_text(f"{key}\n")


def _check_caps(file: Path, configs: tuple[Path, ...]) -> None:
    from edge.cli.people_check import require_caps  # imports most of the gateway

    config = next((each for each in configs if each.exists()), None)
    if config is None:
        _warn("each invented name gets a budget, so give every paid upstream of this key's gateways a cap")
        return
    _share(file, configs, is_new=awaits_first_sync(file))  # a budget may be a peer's
    require_caps(config)


def _revoke(args: argparse.Namespace, file: Path, configs: tuple[Path, ...]) -> int:
    """Run `key revoke`: remove the keys from *file*, and share the revocation through any store.

    Return 1 if the store was not updated, if a gateway uses another signing secret, or if the running gateway
    cannot read *file*, since the key then still works somewhere. Otherwise return 0.
    """
    from edge.server.key_report import gateway_cannot_read  # imports most of the gateway

    # Another gateway may have created keys for the tenant that this file lacks. They are fetched first, so
    # that they are revoked too.
    before = _share(file, configs, is_new=awaits_first_sync(file))
    try:
        count = revoke_keys(file, args.tenant, args.id)
    except KeysUnchanged as error:
        if not before.is_shared:
            raise
        raise KeysUnchanged(f"{error}; {before.failure or 'the store has all earlier revocations'}") from None
    sys.stderr.write(f"Removed {count} {'key' if count == 1 else 'keys'} from {file}.\n")
    after = before if before.failure else _share(file, configs)
    for warning in after.warnings:
        _warn(warning)
    is_unread = any(gateway_cannot_read(config, file) for config in configs)
    if is_unread:
        sys.stderr.write(
            f"praxis-edge: the running gateway cannot read {file}, so it still accepts the key: let the "
            f"gateway's user read that file and {revocations_file(file)}, and the revocation then applies\n"
        )
    if after.failure:
        advice = "revoke it there too, or repeat this when the store is back"
        sys.stderr.write(f"praxis-edge: {after.failure}, so other gateways still accept the key: {advice}\n")
        return 1
    if after.has_other_secret:
        advice = "give all gateways the same secret, and then delete those records in the store"
        sys.stderr.write(f"praxis-edge: a gateway with another secret still accepts the key: {advice}\n")
        return 1
    if not after.is_shared and any(may_have_other_edges(each, os.environ) for each in configs):
        _warn("other edges keep accepting the key: revoke it there too, or set store.keys_secret_file")
    return 1 if is_unread else 0


def _share(
    file: Path, configs: tuple[Path, ...], *, is_new: bool = False, sends_keys: bool = False
) -> _Outcome:
    """Merge the key file with the store, if one of the configuration files *configs* shares it.

    *is_new* says that the key file has never been synced. If the store then has only records signed with
    another secret, nothing is sent, because the file's gateway would later mistake its own records for the
    shared keys. A failure is returned in the outcome instead of being raised.

    New keys are sent only with *sends_keys*, and only if the other gateways have the file's limits.
    """
    try:
        for config in configs:
            plan = sharing_store(config, os.environ, file)
            if plan is not None:
                import asyncio

                return asyncio.run(_sync(plan, file, config, is_new=is_new, sends_keys=sends_keys))
    except KeysUnchanged as error:
        return _Outcome(is_shared=True, failure=f"the store was not updated ({error})")
    return _Outcome(is_shared=False)


async def _sync(plan: StorePlan, file: Path, config: Path, *, is_new: bool, sends_keys: bool) -> _Outcome:
    from edge.keys.sharing import SharedKeys  # imports redis-py, which is slow
    from edge.store.connection import StoreFailure

    shared = SharedKeys(plan, file)
    try:
        warnings = tuple(await shared.sync(is_new=is_new, sends_keys=False))  # also fetches the documents
        has_kept_keys = False
        if sends_keys:
            from edge.cli.published_limits import are_limits_published  # imports most of the gateway

            has_kept_keys = not are_limits_published(config, file)
            if not has_kept_keys:
                await shared.sync()
        return _Outcome(
            is_shared=True,
            warnings=warnings,
            has_other_secret=shared.has_other_secret,
            has_kept_keys=has_kept_keys,
        )
    except StoreFailure as error:
        return _Outcome(is_shared=True, failure=f"the store cannot be reached ({error.describe()})")
    finally:
        await shared.close()


def _warn(text: str) -> None:
    sys.stderr.write(f"praxis-edge: warning: {text}\n")


def _warn_of_unknown_models(models: list[str], config: Path) -> None:
    """Warn about each of a key's models that the configuration does not have.

    This is not an error, since the model may be added later.
    """
    known = configured_models(config, os.environ)
    if known is None:
        return
    for model in models:
        if model not in known:
            listed = ", ".join(sorted(known))
            sys.stderr.write(f"praxis-edge: warning: {config} has no model {model!r}; it has {listed}\n")
