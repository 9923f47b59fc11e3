"""Copy a service's `files` into its container, without writing them to this machine's disk."""

import io
import tarfile
import time

from forge.host.engine import errors
from forge.host.engine.client import Engine
from forge.host.engine.errors import EngineError
from forge.plan.resources import ServiceResource


def copy_files(engine: Engine, container_id: str, service: ServiceResource) -> None:
    if not service.files:
        return
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for file in service.files:
            content = file.content.reveal().encode()
            entry = tarfile.TarInfo(file.target.lstrip("/"))
            entry.size = len(content)
            entry.mode = file.mode
            entry.uid = file.uid
            entry.gid = file.gid
            entry.mtime = int(time.time())
            archive.addfile(entry, io.BytesIO(content))
    try:
        engine.run("container", "cp", "--archive=false", "-", f"{container_id}:/", stdin=buffer.getvalue())
    except EngineError as error:
        raise errors.operation_failed(f"cannot copy the files of service {service.name!r}", error) from None
