"""The manifest of the MetalLB stand-in. MetalLB itself is in neither Debian nor conda-forge."""

from __future__ import annotations

import base64
import tempfile
from pathlib import Path
from string import Template

from tests.kind.image import TOOLBOX
from tests.kit.certs import Authority


def manifest(*, webhook_delay_s: int = 0, announce_delay_s: int = 0) -> str:
    """Render the manifest, optionally with two habits of the real MetalLB.

    webhook_delay_s: how long the webhook refuses connections although its Deployment is available.
    announce_delay_s: how long addresses stay unreachable after a node restart.
    """
    with tempfile.TemporaryDirectory() as folder:
        authority = Authority(Path(folder))
        leaf = authority.leaf("webhook.metallb-system.svc")
        files = {"authority": authority.path, "certificate": leaf.certificate, "key": leaf.key}
        encoded = {name: base64.b64encode(path.read_bytes()).decode() for name, path in files.items()}
    return Template(Path(__file__).with_suffix(".yaml").read_text()).substitute(
        encoded, image=TOOLBOX, webhook_delay_s=webhook_delay_s, announce_delay_s=announce_delay_s
    )
