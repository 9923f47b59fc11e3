"""The schema of `spec.kubeconfigs`."""

from typing import Annotated, Literal

from pydantic import AfterValidator, Field

from forge.spec.fields import MountSource, SpecModel, Text, field_error


def _check_path(path: str) -> str:
    if "\0" in path or path.rpartition("/")[2].strip() in ("", ".", "..", "~"):
        raise field_error("FG0112", "must be the path of a file", "for example build/kubeconfig")
    if path.startswith("~") and not path.startswith("~/"):
        raise field_error("FG0112", "only your own home folder can be written with ~", "begin it with ~/")
    return path


class KubeconfigFile(SpecModel):
    """A kubeconfig at a path of your choice, which exists while the lab does."""

    path: Annotated[MountSource, AfterValidator(_check_path)] = Field(
        description="Where the file appears, as a symbolic link into the state directory. "
        "Relative to this file, absolute, or below ~/."
    )
    clusters: tuple[Text, ...] = Field(
        min_length=1, description="The clusters in the file. The first is the current context."
    )
    address: Literal["host", "node"] = Field(
        default="host",
        description="host: a port of this machine. node: the first control plane's IP address, "
        "which other clusters reach too. An embedded cluster has one address for both.",
    )
