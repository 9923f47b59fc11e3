"""A running lab with marked data in it. It looks for the marks without asking Forge's commands."""

import itertools
import json
import os
import shutil
import signal
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from forge.errors import ForgeError
from forge.host.engine import EngineError
from forge.host.kube.client import open_kube
from forge.plan.interfaces.clusters import ClusterAccess
from tests.forge.data_safety import model
from tests.forge.kit.praxis_forge import processes_with
from tests.kit.eventually import eventually

_OBJECTS = {
    "cluster": ("v1", "ConfigMap", "default"),
    "namespace": ("v1", "ConfigMap", "shop"),
    "resource": ("lab.test/v1", "Widget", ""),
}
_FOREIGN_FILES = ("signing.key", ".forge/mine.txt", "out/mine.txt")


@dataclass(frozen=True)
class Mark:
    """place: a key of `model.ANNOUNCEMENTS`. where: a path, or an object's name."""

    place: str
    where: str
    text: str = ""


class MarkedLab:
    """engine: None on the embedded runtime. kubeconfig: of the existing cluster that it uses, if any."""

    def __init__(self, forge, engine, kubeconfig):
        self.forge, self.engine, self.kubeconfig = forge, engine, kubeconfig
        self.name = forge.folder.name
        self.marks = set()
        self.secrets = {model.PASSWORD}
        self._is_frozen = False
        self._numbers = itertools.count()
        for path in (*_FOREIGN_FILES, "notes.txt"):
            (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / path).write_text("mine")
            self.marks.add(Mark("notes" if path == "notes.txt" else "foreign", path, "mine"))

    @property
    def folder(self):
        return self.forge.folder

    def write(self, config):
        for path, text in model.files(config, self.name, existing=bool(self.kubeconfig)).items():
            (self.folder / path).write_text(text)
        if self.kubeconfig:
            shutil.copy(self.kubeconfig, self.folder)

    def plant(self, config):
        """Mark each place that exists and has no mark. The lab must match *config*."""
        marked, name = {mark.place for mark in self.marks}, f"mark-{next(self._numbers)}"
        found = [Mark("secret", ".forge/secrets/token/value")]
        if config["cluster"]:
            found += [Mark("generated", "generated.key")] * config["generated"]
            found += [Mark("seeded", f"seeded/{name}", name)] * bool(config["seed"])
            places = {"cluster": True, "namespace": config["namespace"], "resource": config["crd"]}
            found += [Mark(place, name) for place, exists in places.items() if exists]
        if config["db"]:
            found += [Mark("layer", name)]
            found += [Mark("volume", f"{name}-{where}") for where in ("top", "inner") if config["volume"]]
        for mark in found:
            if mark.place not in marked:
                self.marks.add(self._plant(mark))

    def _plant(self, mark):
        if mark.place in _OBJECTS:
            api_version, kind, namespace = _OBJECTS[mark.place]
            metadata = {"name": mark.where, "namespace": namespace}
            with self._kube() as kube:
                kube.apply_as({"apiVersion": api_version, "kind": kind, "metadata": metadata}, "user")
        elif mark.place in ("layer", "volume"):
            self._write_in_service(self._path_in_service(mark))
        elif mark.text:
            (self.folder / mark.where).write_text(mark.text)
        else:
            text = (self.folder / mark.where).read_text()
            self.secrets.update([text] if mark.place == "secret" else [])
            return Mark(mark.place, mark.where, text)
        return mark

    def _path_in_service(self, mark):
        if mark.place == "layer":
            return f"/{mark.where}"
        return f"/data/inner/{mark.where}" if mark.where.endswith("inner") else f"/data/{mark.where}"

    def _write_in_service(self, path):
        if self.engine:
            self.engine.run("exec", f"{self.name}-db", "sh", "-c", f"echo row >{path}")
        else:
            file = Path(f"{self.folder}/.forge/runtime/db/root{path}")
            file.parent.mkdir(exist_ok=True)
            file.write_text("row")

    def service_sees(self, mark):
        path = self._path_in_service(mark)
        if self.engine is None:
            return Path(f"{self.folder}/.forge/runtime/db/root{path}").exists()
        try:
            return bool(self.engine.run("cp", f"{self.name}-db:{path}", "-"))
        except EngineError:
            return False

    def exists(self, mark):
        """Return whether the data is still there, or None while its cluster does not answer."""
        if mark.place in _OBJECTS:
            if not self._kubeconfig_path.exists():
                return False
            if self._is_frozen:
                return None
            with suppress(ForgeError), self._kube() as kube:
                if self.cluster_runs():
                    live = kube.get(*_OBJECTS[mark.place], mark.where)
                    return live is not None and "deletionTimestamp" not in live["metadata"]
            return None
        if mark.place == "layer":
            return self.service_sees(mark)
        if mark.place == "volume":
            home = Path(self.engine.socket_path).parent / "data" if self.engine else self.folder / ".forge"
            return any((home / "volumes").rglob(mark.where))
        path = self.folder / mark.where
        return path.exists() and path.read_text() == mark.text

    @property
    def _kubeconfig_path(self):
        return self.kubeconfig or self.folder / ".forge/clusters/east/kubeconfig"

    @contextmanager
    def _kube(self):
        context = json.loads(self._kubeconfig_path.read_text())["current-context"]
        with closing(open_kube(ClusterAccess(self._kubeconfig_path, context, "", "", b""))) as kube:
            yield kube

    def cluster_runs(self):
        return bool(self.kubeconfig or processes_with(f"{self.folder}/.forge/clusters/east/images.json"))

    def server_runs(self):
        return bool(processes_with(f"# {self.name}-server"))

    def state_text(self):
        files = (*self.folder.glob(".forge/state*"), *self.folder.glob(".forge/activity.log"))
        return "".join(file.read_text() for file in files)

    def restart_engine(self):
        """End the lab's processes as a restart does: with SIGTERM, on which its server exits with 0."""
        if self.engine:
            with suppress(EngineError):
                self.engine.run("stop", f"{self.name}-db")
        else:
            self._end_supervisor(self.folder)

    def _end_supervisor(self, home):
        marker = f"{home}/.forge/runtime/.supervisor"
        for pid, line in processes_with(marker).items():
            if f"forge.embedded.process --dir {marker}" in line:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGTERM)
        eventually(lambda: processes_with(marker), lambda left: not left)

    @contextmanager
    def frozen(self):
        """Ask the cluster nothing during the block, because a frozen one never answers."""
        self._is_frozen = True
        try:
            yield
        finally:
            self._is_frozen = False

    @contextmanager
    def moved(self):
        """Rename the folder for the block. A supervisor notices that within seconds, so end it now."""
        home = self.folder
        self._end_supervisor(home)
        self.forge.folder = home.rename(home.with_name("renamed"))
        try:
            yield
        finally:
            self.forge.folder = self.folder.rename(home)

    @contextmanager
    def copy(self):
        """Yield the folder of a copy, state included."""
        copy = self.folder.with_name("copy")
        shutil.copytree(self.folder, copy, symlinks=True, ignore=shutil.ignore_patterns("socket"))
        yield copy
        shutil.rmtree(copy)
