"""Entry point of `praxis-edge`.

praxis-edge -c FILE           serve until SIGTERM or SIGINT; a second signal skips the drain; SIGHUP reloads
praxis-edge -c FILE -t        validate without opening a port: exit 0, or 1 with every problem
praxis-edge -c FILE -T        print the effective configuration with secrets redacted
praxis-edge -c FILE --expand  print the full configuration that a short form stands for
praxis-edge key create NAME   print a new API key and store its hash; see also `key list` and `key revoke`
praxis-edge forget ID         withdraw the shared limits of a gateway that is gone
praxis-edge usage             print the tokens used, by key and model
praxis-edge reprice DAY MODEL correct what a model cost on one day
praxis-edge mark-copy DAY     count the spend of a copied usage file once
praxis-edge --version         print the version and whether the build is compiled
"""

import argparse
import os
import pkgutil
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from edge.cli.arguments import build_parser
from praxis_startup import import_lazily
from praxis_version import VERSION

_COMMANDS = {
    None: "edge.serve:start",
    "key": "edge.cli.key_commands:edit_keys",
    "forget": "edge.cli.forget_command:forget_gateway",
    "usage": "edge.cli.usage_command:show_usage",
    "reprice": "edge.cli.reprice_command:reprice_day",
    "mark-copy": "edge.cli.reprice_command:mark_copy",
}
"""Each is imported only when it runs, because the server takes twice as long to import as a command."""


def main(argv: Sequence[str] | None = None) -> int:
    """Run the `praxis-edge` command line, and return its exit code.

    The code is 1 if, for example, the configuration is invalid, an address cannot be bound, or a key or usage
    command fails.
    """
    parser = build_parser()
    args = parser.parse_args(argv)
    if args.command and (args.validate or args.dump or args.expand):
        parser.error(f"{args.command} cannot be combined with -t, -T or --expand")
    if args.version:
        return _show_version()
    given = args.key_config or args.config
    file = given or Path(os.environ.get("PRAXIS_CONFIG") or "praxis.yaml")
    if given is None and args.keys_file is None and args.usage_file is None and not file.exists():
        parser.error(f"{file} not found: specify the configuration with -c FILE")
    is_server = not (args.command or args.validate or args.dump or args.expand)
    if argv is None and not is_server:  # with *argv*, the process is the caller's
        import_lazily()
    return _run(args, file)


def _run(args: argparse.Namespace, file: Path) -> int:
    from edge.config.problems import ConfigRejected
    from edge.keys.key_store import KeysUnchanged
    from edge.money.storage.usage_file import UsageFileError

    try:
        command: Callable[[argparse.Namespace, Path], int] = pkgutil.resolve_name(_COMMANDS[args.command])
        return command(args, file)
    except ConfigRejected as rejected:
        sys.stderr.write("".join(f"praxis-edge: {problem}\n" for problem in rejected.problems))
    except (KeysUnchanged, UsageFileError) as error:
        sys.stderr.write(f"praxis-edge: {error}\n")
    return 1


def _show_version() -> int:
    from edge.cli.output import print_text
    from edge.version import BUILD, EXTENSION, HOW_TO_COMPILE, why_interpreted  # imports the request path

    why = why_interpreted()
    described = f"{BUILD}: {why}" if why else BUILD
    code = print_text(f"praxis-edge {VERSION} ({described}){EXTENSION}\n")
    if code == 0 and BUILD == "interpreted":
        sys.stderr.write(f"To halve its CPU per request, {HOW_TO_COMPILE}.\n")
    return code


if __name__ == "__main__":
    sys.exit(main())
