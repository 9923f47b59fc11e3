"""Linux machines on one bridge, each with its own network, processes and systemd user manager. Needs root."""

import os
import shlex
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from tests.grid.kit.host_sites import wait_for
from tests.kit.guides import shell

USER = 65534
HUB = "10.0.0.254"
_BRIDGE = "machines"
_RUNTIME = f"/run/user/{USER}"
_SYSTEMD = "/lib/systemd/systemd"
_AS_USER = ["setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups"]
# Stands in for ssh: rsync's other end runs in the home folder of the machine that it names.
_REMOTE_SHELL = '#!/bin/sh\ncd "/home/$1" && shift && exec sh -c "$*"\n'
# There is no journal.
_LOG_TO_FILES = "[Service]\nStandardOutput=append:%h/%n.log\n"


class Machine:
    """A machine whose only lasting disk is *home*. It runs *service* as root, and the user's units."""

    def __init__(self, homes, address, cgroup, service):
        self.address = address
        self.home = homes / address
        self.cgroup = cgroup
        self.service = service
        self.process = None
        self.environment = [
            f"HOME=/home/{address}",
            f"XDG_RUNTIME_DIR={_RUNTIME}",
            f"PATH={Path(sys.executable).parent}:/usr/bin:/bin",
            "RSYNC_RSH=/home/remote-shell",
        ]
        self.home.mkdir()
        os.chown(self.home, USER, USER)

    def boot(self):
        manager = shlex.join([*_AS_USER, "env", "-i", *self.environment, _SYSTEMD, "--user"])
        init = f"""
            mount --bind {self.cgroup} /sys/fs/cgroup
            mount --bind {self.home.parent} /home
            mount -t tmpfs tmpfs /run
            mkdir -p /run/systemd/system {_RUNTIME}/systemd/user/service.d
            printf %s {shlex.quote(_LOG_TO_FILES)} > {_RUNTIME}/systemd/user/service.d/log.conf
            chown -R {USER} {_RUNTIME} /sys/fs/cgroup/
            ip link set lo up
            touch /run/booting
            until ip link set eth0 up; do sleep 0.1; done
            ip address add {self.address}/24 dev eth0
            ip route add default via {HUB}
            {shlex.join(map(str, self.service))} &
            {manager}
        """
        self.cgroup.mkdir()
        enter = f'echo $$ > {self.cgroup}/cgroup.procs && exec "$@"'
        unshare = ["unshare", "--net", "--mount-proc", "--pid", "--cgroup", "--kill-child"]
        with (self.home / "console.log").open("ab") as log:
            argv = ["sh", "-c", enter, "boot", *unshare, "sh", "-ec", init]
            self.process = subprocess.Popen(argv, stdout=log, stderr=log)
        wait_for(lambda: self._has("/run/booting"), expected=True)
        shell(
            f"ip link add {self._port} master {_BRIDGE} up type veth peer name eth0 netns {self.process.pid}"
        )
        wait_for(lambda: self._has(f"{_RUNTIME}/systemd/private"), expected=True)

    def run(self, script):
        """Run a script as the user, in the home folder."""
        namespaces = f"/proc/{self.process.pid}/ns"
        enter = ["nsenter", f"--net={namespaces}/net", f"--mount={namespaces}/mnt"]
        enter.append(f"--pid={namespaces}/pid_for_children")
        command = ["env", "-i", *self.environment, "bash", "-ec", f"cd\n{script}"]
        return shell(shlex.join([*enter, *_AS_USER, *command]))

    def cut_power(self):
        """End every process with SIGKILL, and remove the machine's network."""
        if self.process is None:
            return
        subprocess.run(["ip", "link", "delete", self._port], check=False)
        self.process.kill()
        self.process.wait()
        self.process = None
        wait_for(lambda: "populated 0" in (self.cgroup / "cgroup.events").read_text(), expected=True)
        for folder, _, _ in os.walk(self.cgroup, topdown=False):
            Path(folder).rmdir()

    @property
    def _port(self):
        return f"port{self.address.rpartition('.')[2]}"

    def _has(self, path):
        assert self.process.poll() is None, (self.home / "console.log").read_text()
        return Path(f"/proc/{self.process.pid}/root{path}").exists()


@contextmanager
def booted(homes, addresses, service):
    """Yield a Machine for each address in 10.0.0.0/24. This process is their router, at HUB."""
    cgroup = _own_cgroup()
    _skip_unless_possible()
    homes.mkdir()
    homes.chmod(0o755)
    (homes / "remote-shell").write_text(_REMOTE_SHELL)
    (homes / "remote-shell").chmod(0o755)
    with ExitStack() as stack:
        shell(f"ip link add {_BRIDGE} up type bridge")
        stack.callback(shell, f"ip link delete {_BRIDGE}")
        shell(f"ip address add {HUB}/24 dev {_BRIDGE}")
        machines = []
        for address in addresses:
            machine = Machine(homes, address, cgroup / f"machine-{os.getpid()}-{address}", service)
            stack.callback(machine.cut_power)
            machine.boot()
            machines.append(machine)
        yield machines


def _own_cgroup():
    mounts = shell("findmnt --noheadings --types cgroup2 --output TARGET || true").split()
    if not mounts:
        pytest.skip("this machine has no cgroup2 file system, which systemd needs")
    own = Path("/proc/self/cgroup").read_text().rpartition("0::/")[2].strip()
    return Path(mounts[0], own)


def _skip_unless_possible():
    if os.geteuid() != 0 or shell("ip route show default"):
        pytest.skip("this test changes the network: run it as root, in tests/real/isolated")
    argv = [*_AS_USER, sys.executable, "-P", "-c", "import grid"]
    is_in_a_home = Path(sys.executable).is_relative_to("/home")
    if is_in_a_home or subprocess.run(argv, check=False, capture_output=True).returncode:
        pytest.skip("other users cannot use the project: move it out of the home folder")
