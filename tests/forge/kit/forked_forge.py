"""Run `praxis-forge` in processes forked from a server that has imported it, to save the start-up time."""

import ctypes
import gc
import importlib
import itertools
import multiprocessing
import os
import signal
import subprocess
import sys
import tempfile
import threading
from fnmatch import fnmatch
from functools import partial
from pathlib import Path

from forge.cli.main import run
from forge.host.kube.session import ApiSession
from forge.host.tools.adapter import LabTools
from forge.state.store import StateStore
from tests.forge.kit.praxis_forge import Forge, checked
from tests.kit.docker_engine import USER

_WARM_UP = "tests.forge.kit.forge_warm_up"
_PROCESSES = multiprocessing.get_context("forkserver")
_PROCESSES.set_forkserver_preload([__name__, "pytest", _WARM_UP])


class ForkedForge(Forge):
    def __call__(self, *arguments, check=0, unsettled=False, kill=None):
        """kill: (n, seconds) sends SIGKILL that long after the start of the n-th write, API call or command.

        Counting starts at the first write of the state.
        """
        done = self._fork(arguments, partial(_arm, *kill) if kill else None)
        return checked(done, check, unsettled)

    def killed_at(self, point, *arguments):
        """Run a command and kill it after the point-th write of its state. Returns False if it had fewer."""
        return self._is_killed(arguments, partial(_kill_after_write, point))

    def killed_before(self, pattern, point, *arguments):
        """Likewise, just before it creates or renames, for the point-th time, a path that matches."""
        return self._is_killed(arguments, partial(_kill_before_change, pattern, point))

    def _is_killed(self, arguments, prepare):
        done = self._fork(arguments, prepare)
        assert done.returncode in (0, -signal.SIGKILL), done.stderr
        return done.returncode != 0

    def _fork(self, arguments, prepare):
        with tempfile.TemporaryDirectory() as folder:
            streams = [Path(folder, name) for name in ("stdout", "stderr")]
            process = _PROCESSES.Process(
                target=_main, args=(arguments, self.folder, self.environ, streams, prepare)
            )
            process.start()
            process.join(self.timeout_s)
            if process.is_alive():
                process.kill()
                raise subprocess.TimeoutExpired(arguments, self.timeout_s)
            return subprocess.CompletedProcess(arguments, process.exitcode, *(s.read_text() for s in streams))


class UserForge(ForkedForge):
    """Runs as a non-root user, who is given the folder that holds the lab's folder."""

    @property
    def environ(self):
        return super().environ | {"HOME": str(self.folder.parent)}

    def _fork(self, arguments, prepare):
        for path in (self.folder.parent, *self.folder.parent.rglob("*")):
            if path.lstat().st_uid != USER:  # a change of owner counts as an edit
                os.lchown(path, USER, USER)
        return super()._fork(arguments, partial(_become_user, prepare))


def _become_user(prepare):
    """Keep only the capability to read, because Python and the checkout may be in root's home."""
    libc, read_search = ctypes.CDLL(None), 2
    assert libc.prctl(8, 1, 0, 0, 0) == 0  # PR_SET_KEEPCAPS
    os.setgroups([])
    os.setgid(USER)
    os.setuid(USER)
    header, sets = (ctypes.c_uint32 * 2)(0x20080522, 0), (ctypes.c_uint32 * 6)(*[1 << read_search] * 3)
    assert libc.capset(header, sets) == 0
    assert libc.prctl(47, 2, read_search, 0, 0) == 0  # PR_CAP_AMBIENT_RAISE, for the programs that it starts
    if prepare:
        prepare()


def _main(arguments, folder, environ, streams, prepare):
    importlib.import_module(_WARM_UP)  # the server hides an ImportError
    gc.freeze()  # a collection would copy every inherited page
    os.chdir(folder)
    os.environ.clear()
    os.environ.update(environ)
    for descriptor, path in enumerate(streams, 1):
        os.dup2(os.open(path, os.O_WRONLY | os.O_CREAT), descriptor)
    if prepare:
        prepare()
    sys.exit(run(list(arguments)))


def _kill_after_write(point):
    write, writes = StateStore.write, itertools.count(1)

    def counted(store, *arguments):
        result = write(store, *arguments)
        if next(writes) == point:
            os.kill(os.getpid(), signal.SIGKILL)
        return result

    StateStore.write = counted


def _kill_before_change(pattern, point):
    changes = itertools.count(1)

    def audit(event, details):
        is_change = event in ("os.mkdir", "os.rename") or (event == "open" and details[2] & os.O_CREAT)
        if is_change and fnmatch(str(details[0]), pattern) and next(changes) == point:
            os.kill(os.getpid(), signal.SIGKILL)

    sys.addaudithook(audit)


def _arm(point, delay_s):
    calls, writing = itertools.count(1), threading.Event()

    def counted(method):
        def call(self, *args, **kwargs):
            if isinstance(self, StateStore):
                writing.set()
            if writing.is_set() and next(calls) == point:
                timer = threading.Timer(delay_s, os.kill, (os.getpid(), signal.SIGKILL))
                timer.start() if delay_s else timer.run()
            return method(self, *args, **kwargs)

        return call

    StateStore.write, ApiSession.call, LabTools.run = map(
        counted, (StateStore.write, ApiSession.call, LabTools.run)
    )
