"""`praxis-edge key` and `praxis-edge usage`, which work on files and need no running gateway."""

from __future__ import annotations

import argparse
import os
import sys
import time
from pathlib import Path

from edge.key_store import (
    configured_key_file,
    configured_models,
    create_key,
    expiry_time,
    list_keys,
    may_have_other_edges,
    revoke_keys,
)
from edge.money.usage_file import UsageFileError, read_totals
from edge.output import print_text
from edge.reports import configured_usage_file, key_report, sum_totals, usage_report


def edit_keys(args: argparse.Namespace, config: Path) -> int:
    """Print a new key alone on stdout, so that a shell can capture it."""
    file = args.keys_file or configured_key_file(config, os.environ)
    if args.action == "list":
        return print_text(key_report(list_keys(file), time.time(), as_json=args.json))
    if args.action == "revoke":
        count = revoke_keys(file, args.tenant, args.id)
        sys.stderr.write(f"Removed {count} {'key' if count == 1 else 'keys'} from {file}.\n")
        site_config = file.absolute().parent.parent / "edge.yaml"  # a site keeps its keys in secrets/
        if any(may_have_other_edges(each, os.environ) for each in (config, site_config)):
            advice = f"revoke it there too, or copy {file.name} to them"
            sys.stderr.write(f"praxis-edge: warning: other edges keep accepting the key: {advice}\n")
        return 0
    expires = None if args.expires is None else expiry_time(args.expires, time.time())
    key = create_key(file, args.tenant, expires, args.models)
    sys.stderr.write(f"Added the key's hash to {file}. The key itself cannot be shown again.\n")
    if args.models:
        _warn_of_unknown_models(args.models, config)
    return print_text(f"{key}\n")


def _warn_of_unknown_models(models: list[str], config: Path) -> None:
    """It is no error, since the model may be added later."""
    known = configured_models(config, os.environ)
    if known is None:
        return
    for model in models:
        if model not in known:
            listed = ", ".join(sorted(known))
            sys.stderr.write(f"praxis-edge: warning: {config} has no model {model!r}; it has {listed}\n")


def show_usage(args: argparse.Namespace, config: Path) -> int:
    if args.until and args.until < args.since:
        raise UsageFileError(f"--until {args.until} is before --since {args.since}")
    if args.usage_file:
        files = _distinct(args.usage_file)
    else:
        files = [configured_usage_file(config, os.environ)]
        if not files[0].exists():
            sys.stderr.write(f"No usage has been saved in {files[0]} yet.\n")
    by_file = [read_totals(file, args.since, args.until, daily=args.daily) for file in files]
    totals = sum_totals(by_file, daily=args.daily)
    return print_text(usage_report(totals, as_json=args.json, daily=args.daily))


def _distinct(files: list[Path]) -> list[Path]:
    """Drop further names of one file, which would count twice. Raises UsageFileError if one is missing."""
    distinct: list[Path] = []
    for file in files:
        if not file.exists():
            raise UsageFileError(f"{file} does not exist")
        if not any(map(file.samefile, distinct)):
            distinct.append(file)
    return distinct
