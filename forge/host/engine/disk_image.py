"""Make the helper image that creates and mounts the disks of volumes with a size.

Its entry point is Python, which runs forge/host/disks/loop.py.
"""

import os
import sys
import threading
from contextlib import suppress
from pathlib import Path
from typing import Final

from forge.errors import OperationFailed
from forge.host import command
from forge.host.disks import loop
from forge.host.engine import local_image
from forge.host.engine.client import Engine
from forge.host.engine.errors import EngineError

IMAGE: Final = "localhost/praxis-forge-disk:1"
"""The tag of the helper image for disks.

The image has only the modules and programs that loop.py uses, so adding one there needs a new tag.
"""

PYTHON_OPTIONS: Final = ("-I", "-S", "-Xutf8", "-c")
_ON_ALPINE: Final = ("RUN apk add --no-cache python3 e2fsprogs util-linux", 'ENTRYPOINT ["python3"]')
_LIST_MODULES: Final = """
import sys
exec(sys.argv[1], {"__name__": "loop"})
for module in list(sys.modules.values()):
    print(getattr(module, "__file__", None) or "")
"""
_LIST_S: Final = 30.0
_making = threading.Lock()


def script() -> str:
    return Path(loop.__file__).read_text(encoding="utf-8")


def ensure(engine: Engine) -> str:
    """Return the tag of the disk helper image, and make the image first if it is missing.

    It is made from this machine's programs, or else from Alpine's.

    Raises OperationFailed FG0841.
    """
    with _making:
        if engine.image_id(IMAGE) or _import_local(engine):
            return IMAGE
        try:
            local_image.build_from_alpine(engine, IMAGE, *_ON_ALPINE)
        except EngineError as error:
            raise OperationFailed(
                "FG0841",
                "cannot make the helper image that a volume with a size needs",
                why=f"no local programs run there, and a build from Alpine failed: {error.reason}",
                hint="install e2fsprogs and util-linux, or let the engine reach docker.io",
            ) from error
    return IMAGE


def _import_local(engine: Engine) -> bool:
    python = Path(sys.executable).resolve()
    list_modules = (*PYTHON_OPTIONS, _LIST_MODULES, script())
    with command.start([str(python), *list_modules], os.environ, None) as running:
        modules = [Path(line) for line in running.output(timeout_s=_LIST_S).out.splitlines() if line]
    files = local_image.program_files(loop.PROGRAMS, [python, *modules])
    if not files:
        return False
    library_folders = {str(Path(name).parent) for name in files if ".so." in name}
    changes = (
        "--change=ENV PATH=/bin",
        f'--change=ENV LD_LIBRARY_PATH="{":".join(sorted(library_folders))}"',
        f'--change=ENTRYPOINT ["{python}"]',
    )
    with suppress(EngineError):
        engine.run("import", *changes, "-", IMAGE, stdin=local_image.archive(files))
        engine.run("container", "run", "--rm", "--network=none", IMAGE, *list_modules)
        return True
    with suppress(EngineError):  # the engine runs on another architecture
        engine.call(lambda docker: docker.image.remove(IMAGE))
    return False
