"""Create, list and revoke API keys in a key file, for `praxis-edge key`.

The file is replaced in one step, so a running gateway reads either the old keys or the new ones.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import secrets
import stat
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from edge.config import document
from edge.config.expand import FilePath, LoadContext
from edge.config.load import load_partial, read_text
from edge.config.problems import ConfigRejected
from edge.config.short_form import is_short_form
from edge.filters.api_key_auth.key_file import parse_keys, render_keys
from edge.filters.api_key_auth.options import MAX_FILE_BYTES, ApiKey, parse_time
from edge.filters.context import FilterConfigError, SecretReader
from edge.filters.grid_route.options import Options as RouteOptions
from forge import durations
from grid import atomic


class KeysUnchanged(Exception):
    """The key file was left as it is, for the reason in the message."""


def configured_key_file(config: Path, environ: Mapping[str, str]) -> Path:
    """Return the configuration's only key file, whatever else is wrong in it. Raises KeysUnchanged."""
    context = LoadContext(environ, config.parent.resolve())
    try:
        value = document.read(str(config), read_text(config)).value
        if isinstance(value, dict) and is_short_form(value):
            named = [value.get("keys_file")]
        else:
            chains = load_partial(config, environ).gateway.filter_chains
            named = [f.options.get("file") for c in chains for f in c.filters if f.filter == "api_key_auth"]
        files = TypeAdapter(set[FilePath]).validate_python(filter(None, named), context=context)
    except ConfigRejected as rejected:
        raise KeysUnchanged(f"no key was changed; use --keys-file, or fix {rejected.problems[0]}") from None
    except ValidationError:
        raise KeysUnchanged(f"{config} names an invalid key file: check it with -t") from None
    if not files:
        raise KeysUnchanged(f"{config} names no key file: set keys_file, or use --keys-file")
    if len(files) > 1:
        raise KeysUnchanged(f"{config} names several key files: choose one with --keys-file")
    return Path(files.pop())


def may_have_other_edges(config: Path, environ: Mapping[str, str]) -> bool:
    """Return whether the gateway belongs to a grid or has a store. An unreadable file says neither."""
    try:
        gateway = load_partial(config, environ).gateway
    except ConfigRejected:
        return False
    for chain in gateway.filter_chains:
        if any(entry.options.get("overlay_file") for entry in chain.filters):
            return True
    return gateway.store is not None


def configured_models(config: Path, environ: Mapping[str, str]) -> set[str] | None:
    """Return the models that clients can name; None if the configuration is unreadable or does not say."""
    try:
        chains = load_partial(config, environ).gateway.filter_chains
    except ConfigRejected:
        return None
    names: set[str] = set()
    for chain in chains:
        for entry in chain.filters:
            if entry.filter == "router":
                return None
            if entry.filter != "grid_route":
                continue
            try:
                options = RouteOptions.model_validate(
                    entry.options, context=LoadContext(environ, config.parent)
                )
            except ValidationError:
                return None
            if options.overlay_file is not None:
                return None
            names.update(candidate.name for candidate in options.candidates)
            names.update(options.logical_models)
    return names or None


def _moment(given: str, now: float) -> datetime:
    try:
        return datetime.fromtimestamp(now + durations.seconds(given), UTC)
    except (ValueError, OSError):
        return parse_time(given).astimezone(UTC)


def expiry_time(given: str, now: float) -> str:
    """Turn a lifetime such as `30d`, a date or a time into a time in UTC. Raises KeysUnchanged."""
    try:
        moment = _moment(given, now)
    except (ValueError, OverflowError):
        raise KeysUnchanged(
            "--expires takes a lifetime such as 30d or 12h, or a date such as 2027-01-31"
        ) from None
    if moment.timestamp() <= now:
        raise KeysUnchanged("--expires must be in the future")
    return f"{moment:%Y-%m-%dT%H:%M:%SZ}"


def create_key(file: Path, tenant: str, expires: str | None = None, models: list[str] | None = None) -> str:
    """Add a key for *tenant* and return it; only its hash is stored. Raises KeysUnchanged."""
    key = f"sk-praxis-{secrets.token_hex(24)}"
    try:
        entry = ApiKey(
            sha256=hashlib.sha256(key.encode()).hexdigest(), tenant=tenant, expires=expires, models=models
        )
    except ValidationError as error:
        if error.errors()[0]["loc"][0] == "models":
            raise KeysUnchanged("--models takes whole model names, separated by commas") from None
        why = "a tenant's name has 1 to 128 letters, digits, '.', '_' or '-', or is an email address"
        raise KeysUnchanged(why) from None
    with _editing(file) as keys:
        keys.append(entry)
    return key


def list_keys(file: Path) -> list[ApiKey]:
    """Return the file's entries. Raises KeysUnchanged."""
    try:
        content = SecretReader().read(str(file), limit=MAX_FILE_BYTES)
        return parse_keys(content, str(file)) if content.strip() else []
    except FilterConfigError as unusable:
        raise KeysUnchanged(unusable.why) from None


def revoke_keys(file: Path, tenant: str, key_id: str | None = None) -> int:
    """Remove the keys of *tenant*, or only its key *key_id*, and count them. Raises KeysUnchanged."""
    with _editing(file) as keys:
        own = [key for key in keys if key.tenant == tenant]
        if not own:  # not quoted, since it may be a key given by mistake
            raise KeysUnchanged(f"{file} has no tenant of that name")
        revoked = {key.sha256 for key in own if key_id in (None, key.id)}
        if not revoked:
            raise KeysUnchanged("that tenant has no key with this ID: see `praxis-edge key list`")
        count = len(keys)
        keys[:] = [key for key in keys if key.tenant != tenant or key.sha256 not in revoked]
    return count - len(keys)


@contextmanager
def _editing(file: Path) -> Iterator[list[ApiKey]]:
    """Yield the file's keys and then store the list. A lock on the directory serialises concurrent edits."""
    target = Path(os.path.realpath(file))
    try:
        folder = os.open(target.parent, os.O_RDONLY)
        try:
            fcntl.flock(folder, fcntl.LOCK_EX)
            content = SecretReader().read(str(target), limit=MAX_FILE_BYTES) if target.exists() else b""
            keys = parse_keys(content, str(file)) if content.strip() else []
            yield keys
            content = render_keys(keys)
            if len(content) > MAX_FILE_BYTES:
                raise KeysUnchanged(f"{file} would be larger than {MAX_FILE_BYTES} bytes: revoke unused keys")
            _replace(target, content)
        finally:
            os.close(folder)
    except FilterConfigError as unusable:
        raise KeysUnchanged(unusable.why) from None
    except OSError as error:
        raise KeysUnchanged(f"{file} cannot be written: {error.strerror}") from None


def _replace(file: Path, content: bytes) -> None:
    """Keep the owner and mode, since the gateway may run as another user. A new file is private."""
    if file.exists():
        old = file.stat()
        atomic.write(file, content, stat.S_IMODE(old.st_mode), (old.st_uid, old.st_gid))
    else:
        atomic.write(file, content, 0o600)
