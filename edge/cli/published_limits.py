"""Tell `key create` whether the other gateways have the limits that this gateway's file states."""

import os
from pathlib import Path

from pydantic import ValidationError

from edge.config.limits import NO_LIMITS
from edge.config.load import load_partial
from edge.config.problems import ConfigRejected
from edge.filters.secret_reader import FilterConfigError, SecretReader
from edge.keys.key_store import first_mistake
from edge.limits.documents import Known
from edge.limits.stated import check_limit_options
from edge.server.shared_state import read_standing


def are_limits_published(config: Path, keys_file: Path) -> bool:
    """Return whether the limits in *config* can be read, and a gateway has published them.

    Any gateway's document will do, because a command may see the file under another path than its gateway.
    """
    if first_mistake(config, os.environ) is not None:
        return False
    try:
        loaded = load_partial(config, os.environ)
        check_limit_options(loaded)
        standing = read_standing(loaded, str(keys_file), SecretReader(), Known())
    except ConfigRejected, ValidationError, FilterConfigError:
        return False
    return standing.published in (NO_LIMITS, *(each.limits for each in standing.known.documents.values()))
