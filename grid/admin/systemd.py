"""Render the systemd user units of a site without Kubernetes."""

from pathlib import Path

from grid.admin.documents import HostOptions


def units(site: str, folder: Path, python: str, host: HostOptions) -> dict[str, bytes]:
    """Return the units by file name. *folder* is absolute, and *python* has this project installed."""
    commands = {"operator": ["grid.reconcile.main", "--dir", str(folder)]}
    if host.has_provider:
        commands["provider"] = ["edge", "-c", str(folder / "provider.yaml")]
    if host.has_edge:
        commands["edge"] = ["edge", "-c", str(folder / "edge.yaml")]
    found = {}
    for part, arguments in commands.items():
        # -P keeps a folder named `grid` or `edge` in the working directory off the import path.
        found[f"grid-{site}-{part}.service"] = _unit(
            f"Praxis Grid {part} of {site}", [python, "-P", "-m", *arguments]
        )
    return found


def _unit(description: str, argv: list[str]) -> bytes:
    return f"""\
[Unit]
Description={description}
# At boot the machine may not have its address yet, so never give up.
StartLimitIntervalSec=0

[Service]
ExecStart={" ".join(map(_quote, argv))}
Restart=always
RestartSec=2
# A gateway stops its own workers, and gives open streams 120 s.
KillMode=mixed
TimeoutStopSec=130
NoNewPrivileges=yes

[Install]
WantedBy=default.target
""".encode(errors="surrogateescape")


def _quote(word: str) -> str:
    """Quote a word of a command line, as systemd.service(5) and systemd.syntax(7) ask."""
    escaped = word.translate(str.maketrans({"\\": "\\\\", '"': '\\"', "\n": "\\n", "%": "%%", "$": "$$"}))
    needs_quotes = any(character in word for character in " \t\n\"'\\;")
    return f'"{escaped}"' if needs_quotes else escaped
