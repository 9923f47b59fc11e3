"""The manifest of the MetalLB stand-in. MetalLB itself is in neither Debian nor conda-forge."""

import base64
import tempfile
from pathlib import Path
from string import Template

import yaml

from tests.kind.image import TOOLBOX
from tests.kit.certs import Authority


def manifest(*, cold_start: bool = False, webhook_delay_s: int = 0, announce_delay_s: int = 0) -> str:
    """Render the manifest, optionally with habits of the real MetalLB.

    cold_start: the webhook's Secret is empty, the speaker's is missing, and readiness is first probed after
        10 s. The real controller writes both Secrets a minute too late; this one never does.
    webhook_delay_s: how long the webhook refuses connections at first.
    announce_delay_s: how long addresses stay unreachable after a node restart.
    """
    text = Template(Path(__file__).with_suffix(".yaml").read_text()).substitute(
        image=TOOLBOX, webhook_delay_s=webhook_delay_s, announce_delay_s=announce_delay_s
    )
    if cold_start:
        return text
    objects = [one for one in yaml.safe_load_all(text) if one["kind"] != "DaemonSet"]
    by_kind = {one["kind"]: one for one in objects}
    del by_kind["Deployment"]["spec"]["template"]["spec"]["containers"][0]["readinessProbe"]
    by_kind["Secret"]["data"] = _certificate()
    return yaml.safe_dump_all(objects)


def _certificate() -> dict[str, str]:
    with tempfile.TemporaryDirectory() as folder:
        authority = Authority(Path(folder))
        leaf = authority.leaf("webhook.metallb-system.svc")
        files = {"ca.crt": authority.path, "tls.crt": leaf.certificate, "tls.key": leaf.key}
        return {name: base64.b64encode(path.read_bytes()).decode() for name, path in files.items()}
