"""The flags of `grid-admin`, and the command that each subcommand runs."""

import argparse
import ipaddress
import os
import re
import sys
from collections.abc import Callable, Sequence
from datetime import datetime
from pathlib import Path

from grid.admin import commands, grants
from grid.admin.documents import NAMESPACE, HostOptions, SiteOptions
from grid.admin.folder import AdminError, GridFolder
from grid.admin.status.command import StatusOptions, status
from grid.contract.overlay import is_identifier
from grid.mesh.addresses import is_numeric, split
from grid.mesh.site_trust import SITE_NAME
from praxis_version import VERSION

_DEFAULT_DIR = Path("sites")
_COMMANDS = {
    "init": "create a grid: its CA, its gossip key and its first site",
    "request": "create a new site's key and its request to join; run it at that site",
    "invite": "answer a site's request; run it where the grid was created",
    "join": "write an invited site's Secrets, and its chart values or a machine's files; run it at that site",
    "update-trust": "give a site without Kubernetes the CAs and revocations in grid.yaml; run it there",
    "renew": "replace a site's certificate Secret, using a new key and its latest invitation",
    "rotate-gossip": "move a site's gossip and affinity keys to those of its invitation; run it there",
    "new-ca": "create the grid's next CA, to rotate to",
}


def run(argv: Sequence[str] | None, now: Callable[[], datetime]) -> int:
    """Run the command and return its exit code."""
    args = parser().parse_args(argv)
    lines: list[str] = []
    warnings: list[str] = []
    folder = GridFolder(args.dir, lines.append, warnings.append)
    try:
        if args.command == "status":
            return 0 if status(folder, _status_options(args), now) else 1
        _run(args, folder, now())
    except AdminError as error:
        sys.stderr.write(f"grid-admin: {error}\n")
        return 1
    finally:
        sys.stdout.writelines(f"{line}\n" for line in lines)
        sys.stdout.flush()
        sys.stderr.writelines(f"grid-admin: warning: {line}\n" for line in warnings)
    return 0


def _run(args: argparse.Namespace, folder: GridFolder, now: datetime) -> None:
    if args.dir is _DEFAULT_DIR and not args.dir.exists():
        for each in (Path.cwd(), *Path.cwd().parents):
            if (each / "_ca").is_dir() or (each.name == _DEFAULT_DIR.name and each == Path.cwd()):
                raise AdminError(f"this would create a grid's folder inside {each}; pass --dir {each}")
    match args.command:
        case "init":
            commands.init(folder, args.site, args.image, _options(args), now)
        case "request":
            commands.request(folder, args.site)
        case "invite":
            commands.invite(folder, args.site, _invite_options(args), now)
        case "join":
            commands.join(folder, args.site, _options(args), now)
        case "update-trust":
            commands.update_trust(folder, args.site)
        case "renew":
            commands.renew(folder, args.site, now)
        case "rotate-gossip":
            commands.rotate_gossip(folder, args.site, args.step)
        case _:
            commands.new_ca(folder, now)


def parser() -> argparse.ArgumentParser:
    cli = argparse.ArgumentParser(
        "grid-admin",
        description="Write the keys, Secrets and chart values of a grid's sites. It never replaces a "
        "CA's key or a values file, and only `status` contacts a cluster.",
    )
    cli.add_argument("--version", action="version", version=f"%(prog)s {VERSION}")
    subparsers = cli.add_subparsers(dest="command", required=True)
    for name, purpose in _COMMANDS.items():
        command = subparsers.add_parser(name, help=purpose, description=f"{purpose[0].upper()}{purpose[1:]}.")
        add = command.add_argument
        if name != "new-ca":
            add("site", type=_site, help="the site's name")
        add("--dir", type=Path, default=_DEFAULT_DIR, help="the folder of the grid's files (%(default)s)")
        if name == "init":
            add("--image", default="praxis-grid/praxis:dev", help="the image of all sites (%(default)s)")
        if name == "invite":
            add("--seed", action="append", type=_seed, help="gossip HOST:PORT of a running site; repeatable")
            add("--region", type=_place, help="grant the site this region; kept for later invitations")
            add("--zone", type=_place, help="grant it this zone within the region")
            add("--label", action="append", type=_label, help="grant it NAME=VALUE; repeatable; '' for none")
        if name == "rotate-gossip":
            add(
                "--step",
                required=True,
                choices=commands.GOSSIP_STEPS,
                help="do each at all sites, in order; retire is optional, and ends earlier stored responses",
            )
        if name in {"init", "join"}:
            add("--region", type=_place, help="the site's region, for locality and tenant regions")
            add("--model", action="append", type=_model, help="NAME=URL of a model server; repeatable")
            add(
                "--hostname",
                type=_hostname,
                default="api.example.com",
                help="the edge's name or IP (%(default)s)",
            )
            add("--cert-manager", action="store_true", help="let cert-manager issue the site's certificate")
            _add_host_flags(command)
    purpose = "each site and model, with the first cause of any fault; exit 1 if anything is wrong"
    _add_status_flags(subparsers.add_parser("status", help=f"show {purpose}", description=f"Show {purpose}."))
    return cli


def _add_status_flags(command: argparse.ArgumentParser) -> None:
    add = command.add_argument
    add("site", nargs="?", type=_site, help="one site of this machine (default: all, or else the cluster)")
    add("--dir", type=Path, default=_DEFAULT_DIR, help="the grid's or a site's folder (sites, . or ~/sites)")
    add("--context", default="", help="read the cluster of this kubeconfig context")
    add("--kubeconfig", default="", help="read a cluster of this file (default: as kubectl does)")
    add("--namespace", default=NAMESPACE, help="the operator's namespace in a cluster (%(default)s)")
    add("--probe", action="store_true", help="first ask each model's providers for a token, through the edge")
    add("--url", type=_url, help="with --probe, the edge's URL (default: its listener or load balancer)")
    add("--key-file", type=Path, help="with --probe, a file with an API key (default: the site's first key)")


def _status_options(args: argparse.Namespace) -> StatusOptions:
    folders = [args.dir]
    if args.dir is _DEFAULT_DIR:
        folders += [Path(), Path(os.environ.get("HOME", "/"), _DEFAULT_DIR)]
    elif not args.dir.is_dir():
        raise AdminError(f"{args.dir} is not a folder; --dir takes the grid's folder, such as sites")
    if (args.url or args.key_file) and not args.probe:
        raise AdminError("--url and --key-file need --probe")
    return StatusOptions(
        tuple(folders),
        args.site,
        args.context,
        args.kubeconfig,
        args.namespace,
        args.probe,
        args.url or "",
        args.key_file,
    )


def _add_host_flags(command: argparse.ArgumentParser) -> None:
    command.add_argument(
        "--host",
        type=_address,
        metavar="ADDRESS",
        help="run the site without Kubernetes, on this machine, which other sites reach at this IP or name",
    )
    command.add_argument(
        "--listen",
        type=_ip,
        metavar="IP",
        help="with --host, the address to bind (default: that of --host, or 0.0.0.0 for a name)",
    )
    command.add_argument(
        "--role",
        choices=("provider", "edge", "combined"),
        help="with --host, whether it provides models, runs an edge, or both (default: combined)",
    )


def _options(args: argparse.Namespace) -> SiteOptions:
    providers: dict[str, tuple[str, str]] = {}
    for model, url in args.model or ():
        name = re.sub(r"[^a-z0-9]+", "-", model.lower())[:50].strip("-") or "model"
        numbered = (f"{name}-{number}" for number in range(2, len(providers) + 2))
        providers[next(each for each in (name, *numbered) if each not in providers)] = model, url
    return SiteOptions(args.region or "", providers, args.hostname, args.cert_manager, _host_options(args))


def _host_options(args: argparse.Namespace) -> HostOptions | None:
    if args.host is None:
        if args.listen or args.role:
            raise AdminError("--listen and --role need --host; on Kubernetes, set `gateways` in values.yaml")
        return None
    if args.cert_manager:
        raise AdminError("--cert-manager needs Kubernetes; omit it or --host")
    if args.role == "edge" and args.model:
        raise AdminError("an edge provides no models; omit --model or --role")
    default_listen = args.host if is_numeric(args.host) else "0.0.0.0"  # noqa: S104 (a name has no one address)
    return HostOptions(args.host, args.listen or default_listen, args.role or "combined")


def _ip(text: str) -> str:
    try:
        return str(ipaddress.ip_address(text))
    except ValueError:
        raise argparse.ArgumentTypeError("must be an IP address, without a port") from None


def _address(text: str) -> str:
    problem = "must be the IP address or DNS name at which other sites reach this machine, without a port"
    if is_numeric(text):
        if ipaddress.ip_address(text).is_unspecified or "%" in text:
            raise argparse.ArgumentTypeError(problem)
        return _ip(text)
    labels = text.lower().split(".")
    if len(text) > 253 or labels[-1].isdigit() or not all(map(SITE_NAME.fullmatch, labels)):
        raise argparse.ArgumentTypeError(problem)
    return text.lower()


def _invite_options(args: argparse.Namespace) -> commands.InviteOptions:
    labels = None if args.label is None else tuple(label for label in args.label if label)
    return commands.InviteOptions(tuple(args.seed or ()), args.region, args.zone, labels)


def _place(text: str) -> str:
    if text and not is_identifier(text):
        raise argparse.ArgumentTypeError("must be at most 256 bytes without control characters")
    return text


def _label(text: str) -> tuple[str, str] | None:
    label = grants.parse_label(text)
    if text and label is None:
        raise argparse.ArgumentTypeError("must be a Kubernetes label, NAME=VALUE, that Grid does not set")
    return label


def _site(text: str) -> str:
    if not SITE_NAME.fullmatch(text):
        raise argparse.ArgumentTypeError("must be at most 63 lower-case letters, digits and inner hyphens")
    return text


def _hostname(text: str) -> str:
    if is_numeric(text) and "%" not in text:
        return _ip(text)
    if len(text) > 253 or not all(map(SITE_NAME.fullmatch, text.split("."))):
        raise argparse.ArgumentTypeError("must be a DNS name in lower case, or an IP address")
    return text


def _seed(text: str) -> str:
    if split(text) is None or not re.fullmatch(r"[A-Za-z0-9.:\[\]-]+", text):
        raise argparse.ArgumentTypeError("must be HOST:PORT; does the Service grid-swim have an address yet?")
    return text


def _url(text: str) -> str:
    if not re.fullmatch(
        r"https?://(\[[0-9a-fA-F:]+\]|[A-Za-z0-9.-]+)(:[0-9]{1,5})?(/[\w./-]*)?", text, re.ASCII
    ):
        raise argparse.ArgumentTypeError("must be https://HOST:PORT, without a user or a query")
    return text


def _model(text: str) -> tuple[str, str]:
    if not (found := re.fullmatch(r"([^=\s]+)=(https?://[^\s:/@?][^\s@?]*)", text)):
        raise argparse.ArgumentTypeError("must be NAME=http://HOST:PORT, without a user or a query")
    return found[1], found[2]
