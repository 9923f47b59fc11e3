"""Reserve a range of loopback addresses, so that no other lab on this machine uses it.

The reservation is an abstract Unix socket that is named after the range. Like the addresses, such a name is
valid in one network namespace. The kernel gives it to only one process, of any user, and frees it when that
process ends.
"""

import errno
import socket


class Reservation:
    """A supervisor's machine-wide reservation of one range of loopback addresses."""

    def __init__(self) -> None:
        self._socket: socket.socket | None = None

    def take(self, subnet: str) -> bool:
        """Reserve *subnet*, releasing any earlier range. Returns False if another process holds it."""
        if self._socket is not None and self._socket.getsockname() == _name(subnet):
            return True
        holder = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        try:
            holder.bind(_name(subnet))
        except OSError as error:
            holder.close()
            if error.errno == errno.EADDRINUSE:
                return False
            raise
        self.close()
        self._socket = holder
        return True

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()
            self._socket = None


def reserved_subnets() -> list[str]:
    """List the loopback ranges that supervisors on this machine have reserved.

    Each is probed by connecting a datagram socket, which sends nothing.
    """
    subnets = (f"127.{second}.0.0/16" for second in range(256))
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as probe:
        return [subnet for subnet in subnets if probe.connect_ex(_name(subnet)) == 0]


def _name(subnet: str) -> bytes:
    return f"\0praxis-forge/range/{subnet}".encode()
