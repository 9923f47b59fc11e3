"""Print the commands that a user can run against a lab that stays up."""

import json
import os
import shlex
import shutil
import sys
from pathlib import Path

from rich.console import Console

from e2e.lab.fleet import TRAFFIC_MANAGER, is_fleet
from e2e.lab.grid_lab import MODEL, PUBLIC_NAME, GridLab


def forge_command(lab: GridLab) -> str:
    """Return the start of a `praxis-forge` command line that selects this lab, to show to the user.

    The program is given with its path unless PATH finds this installation of it.
    """
    sibling = Path(sys.executable).parent / "praxis-forge"
    found = shutil.which("praxis-forge")
    same = found is not None and Path(found).samefile(sibling) if sibling.exists() else found is not None
    program = "praxis-forge" if same else os.path.relpath(sibling)
    return shlex.join(
        [program, "-c", os.path.relpath(lab.config), *(["--name", lab.name] if lab.name else [])]
    )


def print_next_steps(lab: GridLab, console: Console) -> None:
    forge = forge_command(lab)
    root = os.path.relpath(lab.certificate("public-ca") / "ca.crt")
    key = os.path.relpath(lab.state / "secrets" / "demo-api-key" / "value")
    host = f"{PUBLIC_NAME}:{lab.ports[TRAFFIC_MANAGER] if is_fleet(lab) else lab.public().port}"
    body = json.dumps({"model": MODEL, "messages": [{"role": "user", "content": "hello"}]})
    lines = (
        "the lab is running; send it a chat request:",
        f"  curl https://{host}/v1/chat/completions --resolve {host}:127.0.0.1 --noproxy '*' \\",
        f"    --cacert {shlex.quote(root)} \\",
        f'    -H "Authorization: Bearer $(cat {shlex.quote(key)})" \\',
        f"    -H 'Content-Type: application/json' -d '{body}'",
        f"to inspect it:      {forge} status",
        f"to inject a fault:  {forge} fault stop provider-east/grid-system/deployment/sim-a",
        f"to remove it:       {forge} down",
    )
    console.print("\n" + "\n".join(lines), markup=False)
