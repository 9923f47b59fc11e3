"""Apply a step's `images` and `patches` with `kubectl kustomize`, outside the user's folder."""

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

import yaml

from forge.errors import ForgeError, OperationFailed
from forge.plan.objects import Object
from forge.spec.kustomize import ImageOverride, Patch
from forge.spec.redaction.values import MASK
from forge.stack.step import StepSources

_QUOTED_CONTENT = re.compile(r"(node contents:|in object |invalid map key:|map\[|!!\w+ (?=`)).*", re.DOTALL)
"""Matches the rest of a kustomize error from where it quotes an object or patch, which may be a Secret."""


def build_kustomized(
    base: Path | Sequence[Object],
    images: Iterable[ImageOverride],
    patches: Iterable[Patch],
    sources: StepSources,
    flags: Sequence[str] = (),
) -> bytes:
    """Run `kubectl kustomize` to apply image overrides and patches to *base*, and return all its objects.

    *base* is a list of objects or a kustomization's folder, and the result is YAML. Raises OperationFailed
    FG0740 if kustomize fails.
    """
    entries: dict[str, bytes | Path] = {}
    entries["base"] = base if isinstance(base, Path) else yaml.dump_all(base, Dumper=_Dumper).encode()
    listed = []
    for number, patch in enumerate(patches, 1):
        name = f"patch-{number}"  # errors name a file, where they would quote an inline patch
        entries[name] = sources.files.read(patch.path) if patch.path else str(patch.patch).encode()
        listed.append(patch.model_dump(by_alias=True, exclude_none=True, exclude={"patch"}) | {"path": name})
    kustomization = {
        "resources": ["base"],
        "images": [image.model_dump(by_alias=True, exclude_none=True) for image in images],
        "patches": listed,
    }
    entries["kustomization.yaml"] = json.dumps(kustomization).encode()
    result = sources.lab.tools.run_on_folder(("kubectl", "kustomize", *flags), entries, cancel=sources.cancel)
    if result.exit_code:
        error = OperationFailed(
            "FG0740",
            f"{sources.name}: kubectl kustomize failed",
            why=f"it exited with code {result.exit_code}",
            hint="check the step's `patches` and `images`; kustomize calls the first patch `patch-1`",
            changed=False,
            detail=tuple(_QUOTED_CONTENT.sub(rf"\1{MASK}", "\n".join(result.lines)).splitlines()[-20:]),
        )
        raise with_helm_advice(error)
    return result.whole_output("kubectl kustomize")


def with_helm_advice(error: ForgeError) -> ForgeError:
    """Return the error of a failed build, with a hint if kubectl could not run helm for `helmCharts`."""
    if any("helm version -c" in line for line in error.detail):
        error.hint = (
            "kubectl 1.35 and older cannot run helm 4 for `helmCharts`; use kubectl 1.36 or helm 3, "
            "or install the chart with a `helm` step"
        )
    return error


def unused_images(images: Iterable[ImageOverride], built: Sequence[Object]) -> Iterator[str]:
    """Yield the name of each entry in `images` that has had no effect.

    kustomize silently ignores an entry with a mistyped name.
    """
    used = list(images_in(list(built)))
    for image in images:
        result = re.escape(image.new_name or re.sub(r"[:@][^/]*$", "", image.name))
        if image.new_tag:
            result += f":{re.escape(image.new_tag)}"
        if not any(re.match(f"{result}([:@]|$)", reference) for reference in used):
            yield image.name


def images_in(value: object) -> Iterator[str]:
    """Yield the images of the containers in an object, or in a list of objects."""
    if isinstance(value, dict):
        if isinstance(value.get("image"), str):
            yield value["image"]
        value = list(value.values())
    for inner in value if isinstance(value, list) else ():
        yield from images_in(inner)


class _Dumper(yaml.SafeDumper):
    """The YAML dumper for the objects that Forge passes to kustomize.

    It quotes every string except plain words, such as `nginx`, and quantities, such as `500m`, because
    kustomize's Go parser might read the others as numbers. The exceptions exist because kustomize keeps a
    field's quotes when one of the step's `patches` replaces its value, so a patched number could become a
    string.
    """


def _represent_text(dumper: _Dumper, text: str) -> yaml.ScalarNode:
    is_word = re.fullmatch(r"[A-Za-z][\w./-]+", text)
    has_unit = re.fullmatch(r"[\d.]+(%|[mshkMGTP]|ms|[KMGTPE]i)", text)  # such as 25% or 500m
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style=None if is_word or has_unit else '"')


_Dumper.add_representer(str, _represent_text)
