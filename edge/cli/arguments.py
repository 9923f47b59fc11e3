"""The command line of `praxis-edge`."""

import argparse
from contextlib import suppress
from datetime import date
from pathlib import Path

EXAMPLE_CONFIG = """
keys_file: keys.json
models:
  - name: llama
    servers:
      - http://127.0.0.1:8000
"""
_EPILOG = f"""\
To serve a model on 127.0.0.1:4000, save this as praxis.yaml and run `praxis-edge key create NAME`:
{EXAMPLE_CONFIG}"""
_CONFIG_HELP = "configuration file (default: $PRAXIS_CONFIG, else ./praxis.yaml)"
_MAX_USD = 1e9
_RESERVED_HEADERS = (
    "authorization",
    "x-api-key",
    "host",
    "content-length",
    "content-type",
    "transfer-encoding",
)
_JSON_HELP = "print JSON instead of a table"


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        "praxis-edge",
        description="Run the AI gateway until SIGTERM, reloading its configuration when it changes.",
        epilog=_EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("-c", "--config", type=Path, metavar="FILE", help=_CONFIG_HELP)
    only = parser.add_mutually_exclusive_group()
    only.add_argument("-t", "--validate", action="store_true", help="validate the configuration and exit")
    only.add_argument(
        "-T", "--dump", action="store_true", help="print the effective configuration with secrets redacted"
    )
    only.add_argument(
        "--expand", action="store_true", help="print the full configuration that a short one stands for"
    )
    only.add_argument("--version", action="store_true", help="print the version and build type")
    commands = parser.add_subparsers(dest="command")
    about = "Manage the clients' API keys. A running gateway picks up the change."
    _add_key_actions(commands.add_parser("key", help=about, description=about))
    about = "Withdraw the limits of a gateway that is gone, which the others would otherwise keep."
    forget = commands.add_parser("forget", help=about, description=about)
    _add_config(forget)
    forget.add_argument("id", help="the gateway's ID, as `praxis-edge -t` or `grid-admin status` prints it")
    about = "Print the tokens and USD by key and model, and with a store the bill of all its gateways."
    _add_usage_options(commands.add_parser("usage", help=about, description=about))
    about = "Correct what a model cost on one day, at the configuration's prices or to a given total."
    _add_reprice_options(commands.add_parser("reprice", help=about, description=about))
    about = (
        "Declare a usage file of 0.6.0 or earlier a copy or backup, so that the store counts its spend once."
    )
    _add_mark_copy_options(commands.add_parser("mark-copy", help=about, description=about))
    parser.set_defaults(key_config=None, keys_file=None, usage_file=None)
    return parser


def _add_key_actions(key: argparse.ArgumentParser) -> None:
    actions = key.add_subparsers(dest="action", required=True)

    def add_action(name: str, about: str) -> argparse.ArgumentParser:
        action = actions.add_parser(name, help=about, description=about)
        _add_config(action)
        action.add_argument(
            "--keys-file", type=Path, metavar="FILE", help="the key file, in place of the configuration's"
        )
        return action

    tenant_help = "the person or team that quotas and usage are counted for"
    create = add_action("create", "Print a new API key once, and add its hash to the key file.")
    create.add_argument("tenant", help=tenant_help)
    create.add_argument(
        "--expires", metavar="WHEN", help="a lifetime such as 30d or 12h, or a date or time in UTC"
    )
    create.add_argument(
        "--models", type=_names, action="extend", metavar="A,B", help="the only models that the key may use"
    )
    create.add_argument(
        "--users-from",
        type=_header_name,
        metavar="HEADER",
        help="the request header that names the person, who then counts as the tenant TENANT/ADDRESS",
    )
    listing = add_action("list", "List the keys with their IDs, expiry and models.")
    listing.add_argument("--json", action="store_true", help=_JSON_HELP)
    revoke = add_action("revoke", "Remove the keys of a tenant from the key file.")
    revoke.add_argument("tenant", help=tenant_help)
    revoke.add_argument("--id", help="remove only the key with this ID or name from `key list`")


def _add_usage_options(usage: argparse.ArgumentParser) -> None:
    _add_config(usage)
    usage.add_argument(
        "--usage-file",
        type=Path,
        nargs="+",
        action="extend",
        metavar="FILE",
        help="usage files to sum, in place of the configuration's; repeatable",
    )
    usage.add_argument("--since", type=_day, default="", metavar="DAY", help="the first day to count, in UTC")
    usage.add_argument("--until", type=_day, default="", metavar="DAY", help="the last day to count, in UTC")
    usage.add_argument("--daily", action="store_true", help="print separate rows for each day")
    usage.add_argument("--json", action="store_true", help=_JSON_HELP)


def _add_reprice_options(reprice: argparse.ArgumentParser) -> None:
    _add_config(reprice)
    reprice.add_argument("day", type=_day, help="the day, in UTC, such as 2027-01-31")
    reprice.add_argument("model", help="the model, as `praxis-edge usage` names it")
    reprice.add_argument(
        "--usd", type=_usd, help="the day's total from the vendor's bill, shared among the keys"
    )
    reprice.add_argument(
        "--upstream",
        action="append",
        metavar="NAME",
        help="whose total --usd is, if several upstreams charged that day; repeat it for all on one bill",
    )
    reprice.add_argument(
        "--usage-file", type=Path, metavar="FILE", help="the usage file, in place of the configuration's"
    )


def _add_mark_copy_options(mark_copy: argparse.ArgumentParser) -> None:
    _add_config(mark_copy)
    mark_copy.add_argument("day", type=_day, help="the day on which the copy was made, in UTC")
    mark_copy.add_argument(
        "--usage-file", type=Path, metavar="FILE", help="the usage file, in place of the configuration's"
    )


def _usd(text: str) -> float:
    with suppress(ValueError):
        if 0 <= float(text) <= _MAX_USD:
            return float(text)
    raise argparse.ArgumentTypeError("must be a number of USD such as 12.50")


def _add_config(command: argparse.ArgumentParser) -> None:
    command.add_argument("-c", "--config", dest="key_config", type=Path, metavar="FILE", help=_CONFIG_HELP)


def _header_name(text: str) -> str:
    from edge.filters.api_key_auth.people import HEADER_NAME  # slow, and `--help` does not need it

    if not HEADER_NAME.fullmatch(text) or text.lower() in _RESERVED_HEADERS:
        raise argparse.ArgumentTypeError("must be the name of a header such as X-OpenWebUI-User-Email")
    return text


def _names(text: str) -> list[str]:
    return [name.strip() for name in text.split(",")]


def _day(text: str) -> str:
    try:
        return text and date.fromisoformat(text).isoformat()
    except ValueError:
        raise argparse.ArgumentTypeError("must be a date such as 2027-01-31") from None
