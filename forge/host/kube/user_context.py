"""Connect to a context of the user's kubeconfig, before the lab has stored its own copy of it."""

import os
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from tempfile import NamedTemporaryFile

from forge.errors import OperationFailed
from forge.host.kube import kubeconfig
from forge.host.kube.client import open_kube
from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.interfaces.kube import Kube


@contextmanager
def open_context(context: str) -> Iterator[Kube]:
    try:
        config = kubeconfig.extract(context, os.environ)
    except kubeconfig.InvalidKubeconfig as error:
        raise OperationFailed(
            "FG0708", f"cannot use kubeconfig context {context!r}", why=str(error)
        ) from None
    with NamedTemporaryFile() as file:  # mode 0600
        file.write(config.text())
        file.flush()
        access = ClusterAccess(Path(file.name), config.context, config.server, config.server, config.ca)
        with closing(open_kube(access)) as kube:
            yield kube
