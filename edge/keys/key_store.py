"""Create, list and revoke API keys in a key file, for `praxis-edge key`.

The file is replaced in one step, so a running gateway reads either the old keys or the new ones.
"""

import fcntl
import hashlib
import os
import secrets
from collections.abc import Iterator, Mapping, Set
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from edge.config import document
from edge.config.expand import IS_UNSET, FilePath, LoadContext
from edge.config.load import load_partial, read_text
from edge.config.problems import ConfigRejected
from edge.config.short_form import is_short_form
from edge.config.store import StoreOptions
from edge.filters.api_key_auth.key_file import parse_keys, read_revoked, render_keys, revocations_file
from edge.filters.api_key_auth.options import MAX_FILE_BYTES, ApiKey, parse_time
from edge.filters.api_key_auth.people import read_user_headers, render_user_headers, users_file
from edge.filters.api_key_auth.seen import SeenKey, next_keys, read_seen, render_seen, seen_file
from edge.filters.secret_reader import FilterConfigError, SecretReader
from edge.keys.file_access import replace_like
from edge.keys.names import names_file, read_names, render_names
from edge.store.plan import StoreConfigError, plan_store
from edge.store.settings import StorePlan
from forge import durations
from grid.contract.names import limited_name


class KeysUnchanged(Exception):
    """An API key operation failed, and the key file was not rewritten. The message gives the reason."""


def configured_key_file(config: Path, environ: Mapping[str, str]) -> Path:
    """Return the path of the API key file that *config* names, even if other settings are invalid.

    Raises KeysUnchanged if the configuration cannot be loaded, or does not name exactly one valid key file.
    """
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


def sharing_store(config: Path, environ: Mapping[str, str], file: Path) -> StorePlan | None:
    """Return the settings of the store through which the gateway shares the API key *file* with others.

    Returns None if the configuration file *config* is unreadable or does not share that file. Raises
    KeysUnchanged if it turns on sharing, but its store settings or its key file setting are unusable.
    """
    try:
        value = document.read(str(config), read_text(config)).value
    except ConfigRejected:
        return None
    store = value.get("store") if isinstance(value, dict) else None
    if not isinstance(store, dict) or store.get("keys_secret_file") is None:
        return None
    if configured_key_file(config, environ).resolve() != file.resolve():
        return None
    try:
        options = StoreOptions.model_validate(store, context=LoadContext(environ, config.parent.resolve()))
        return plan_store(options, SecretReader().read)
    except ValidationError:
        raise KeysUnchanged(f"{config} has an invalid store: check it with -t") from None
    except (FilterConfigError, StoreConfigError) as unusable:
        raise KeysUnchanged(unusable.why) from None


def may_have_other_edges(config: Path, environ: Mapping[str, str]) -> bool:
    """Return whether the gateway belongs to a grid or has a store; False if *config* is unreadable."""
    try:
        gateway = load_partial(config, environ).gateway
    except ConfigRejected:
        return False
    for chain in gateway.filter_chains:
        if any(entry.options.get("overlay_file") for entry in chain.filters):
            return True
    return gateway.store is not None


def first_mistake(config: Path, environ: Mapping[str, str]) -> str | None:
    """Return the first problem found while loading the configuration file *config*, or None.

    Filters' options and the files that it names are not checked. Unset environment variables are ignored,
    because the gateway may have variables that this command lacks.
    """
    try:
        problems = load_partial(config, environ).problems
    except ConfigRejected as rejected:
        problems = rejected.problems
    return next((str(problem) for problem in problems if IS_UNSET not in problem.why), None)


def configured_models(config: Path, environ: Mapping[str, str]) -> set[str] | None:
    """Return the model names that clients can request under *config*.

    Returns None if the configuration is unreadable or does not list them all, as with an overlay or a
    `router`.
    """
    from edge.filters.grid_route.options import Options as RouteOptions

    try:
        chains = load_partial(config, environ).gateway.filter_chains
    except ConfigRejected:
        return None
    names: set[str] = set()
    for chain in chains:
        for entry in chain.filters:
            if entry.filter == "router":
                return None
            if entry.filter not in ("grid_route", "intelligent_route"):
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
    except ValueError, OSError:
        return parse_time(given).astimezone(UTC)


def expiry_time(given: str, now: float) -> str:
    """Return the UTC timestamp at which a key expires, from a lifetime such as `30d`, a date or a time.

    Raises KeysUnchanged if *given* cannot be parsed, or is not in the future.
    """
    try:
        moment = _moment(given, now)
    except ValueError, OverflowError:
        raise KeysUnchanged(
            "--expires takes a lifetime such as 30d or 12h, or a date such as 2027-01-31"
        ) from None
    if moment.timestamp() <= now:
        raise KeysUnchanged("--expires must be in the future")
    return f"{moment:%Y-%m-%dT%H:%M:%SZ}"


def create_key(
    file: Path,
    tenant: str,
    expires: str | None = None,
    models: list[str] | None = None,
    users_from: str | None = None,
) -> str:
    """Generate an API key for *tenant*, add its hash to the key file, and return the key itself.

    *users_from* is the request header that names the person, if several use the key.

    Raises KeysUnchanged if the tenant's name or *models* is invalid, or the file cannot be read or written.
    """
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
    if users_from is not None:
        merge_user_headers(file, {entry.sha256: users_from})
    with _editing(file) as edit:
        edit.keys.append(entry)
    return key


def list_keys(file: Path) -> list[ApiKey]:
    """Return the key file's entries that are not revoked, including expired ones.

    Raises KeysUnchanged if the file or its revocation list is unreadable or invalid.
    """
    try:
        content = SecretReader().read(str(file), limit=MAX_FILE_BYTES)
        keys = parse_keys(content, str(file)) if content.strip() else []
        revoked = read_revoked(file, SecretReader())
        return [key for key in keys if key.sha256 not in revoked]
    except FilterConfigError as unusable:
        raise KeysUnchanged(unusable.why) from None


def revoke_keys(file: Path, tenant: str, key_id: str | None = None) -> int:
    """Revoke all API keys of *tenant*, or only those with the ID or name *key_id*, and return how many.

    As in budgets, the letter case of an email address is ignored.

    Raises KeysUnchanged if no key matches, or the key file cannot be read or written.
    """
    with _editing(file) as edit:
        # A key that was removed by hand still works at other gateways.
        tenants = {digest: key.tenant for digest, key in edit.seen.items() if digest not in edit.revoked}
        tenants |= {key.sha256: key.tenant for key in edit.keys}
        own = [digest for digest, name in tenants.items() if limited_name(name) == limited_name(tenant)]
        # The error does not quote the tenant's name, because the user may have passed an API key by mistake.
        if not own:
            raise KeysUnchanged(f"{file} has no tenant of that name")
        names = read_names(file)
        revoked = {digest for digest in own if key_id in (None, digest[:8], names.get(digest))}
        if not revoked:
            raise KeysUnchanged("that tenant has no key with this ID: see `praxis-edge key list`")
        edit.revoked.update(revoked)
    return len(revoked)


def merge_keys(
    file: Path, others: list[ApiKey], revoked: set[str], imported: Set[str] | None = None
) -> tuple[list[ApiKey], set[str]]:
    """Merge other gateways' API keys and revocations into the key file.

    Returns its keys that are not revoked, and the hashes of all revoked keys. A key that the file already has
    keeps its local settings, and one that has left it stays out. So does one that has left the import file,
    whose hashes are *imported*. Raises KeysUnchanged if the file cannot be read or written.
    """
    with _editing(file) as edit:
        edit.revoked.update(revoked)
        edit.keys, seen = next_keys(edit.keys, edit.seen, others, imported)
        edit.seen = {digest: key for digest, key in seen.items() if digest not in edit.revoked}
    return [key for key in edit.keys if key.sha256 not in edit.revoked], edit.revoked


def merge_user_headers(file: Path, others: dict[str, str]) -> dict[str, str]:
    """Add headers that name the people behind keys, by SHA-256, and return all. Raises KeysUnchanged."""
    with locked(file):
        own = read_user_headers(file, SecretReader())
        if not others.keys() <= own.keys():
            replace_like(users_file(file), render_user_headers(others | own), like=file)
    return others | own


def merge_names(file: Path, others: dict[str, str]) -> dict[str, str]:
    """Add other gateways' names for API keys to the `.names` file beside the key *file*.

    *others* maps a key's SHA-256 to its name, and so does the result, which has all names. If a key already
    has a local name, that name wins. Raises KeysUnchanged if the key file is unreadable or invalid, or a file
    cannot be written.
    """
    own = read_names(file)
    if others.keys() <= own.keys():
        return own
    with _editing(file):
        names = others | read_names(file)
        replace_like(names_file(file), render_names(names), like=file)
    return names


@contextmanager
def locked(file: Path) -> Iterator[None]:
    """Lock the directory of the key *file*, which serialises edits of it and of the files beside it.

    An unreadable or unwritable file within the block raises KeysUnchanged.
    """
    try:
        folder = os.open(Path(os.path.realpath(file)).parent, os.O_RDONLY)
        try:
            fcntl.flock(folder, fcntl.LOCK_EX)
            yield
        finally:
            os.close(folder)
    except FilterConfigError as unusable:
        raise KeysUnchanged(unusable.why) from None
    except OSError as error:
        raise KeysUnchanged(f"{file} cannot be written: {error.strerror}") from None


@dataclass(slots=True)
class _Edit:
    """The keys of a key file, the revoked hashes, and the keys that the file has ever had."""

    keys: list[ApiKey]
    revoked: set[str]
    seen: dict[str, SeenKey]


@contextmanager
def _editing(file: Path) -> Iterator[_Edit]:
    """Lock the key file, yield its content for editing, and save the changes.

    Revocations are written first, so a crash loses none. The keys seen are written last, so it refuses none.
    """
    target = Path(os.path.realpath(file))
    with locked(file):
        content = SecretReader().read(str(target), limit=MAX_FILE_BYTES) if target.exists() else b""
        is_lost = not content.strip()
        keys = [] if is_lost else parse_keys(content, str(file))
        before = _Edit(keys, read_revoked(target, SecretReader()), {} if is_lost else read_seen(target))
        edit = _Edit(list(before.keys), set(before.revoked), dict(before.seen))
        yield edit
        if edit.revoked != before.revoked:
            lines = "".join(f"{digest}\n" for digest in sorted(edit.revoked))
            replace_like(revocations_file(target), lines.encode(), like=target)
        kept = [key for key in edit.keys if key.sha256 not in edit.revoked]
        if is_lost:
            seen_file(target).unlink(missing_ok=True)
        if is_lost or kept != before.keys:
            content = render_keys(kept)
            if len(content) > MAX_FILE_BYTES:
                raise KeysUnchanged(f"{file} would be larger than {MAX_FILE_BYTES} bytes: revoke unused keys")
            replace_like(target, content, like=target)
        if edit.seen != before.seen:
            replace_like(seen_file(target), render_seen(edit.seen), like=target)
