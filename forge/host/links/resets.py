"""Reset the open TCP connections of a container or a pod, at both ends.

A firewall rule leaves an idle connection open, and `ss -K` needs a kernel option that WSL2 and Docker Desktop
lack. So a Perl program copies each socket out of its process (`pidfd_getfd`, Linux 5.6) and disconnects the
copy. The server's socket fails at once, and the kernel sends the client a reset.

Some kernels, such as Ubuntu's 5.15, answer EBUSY while a thread is blocked on the socket. A `shutdown` wakes
that thread. Readers are woken first, because that sends the client no end of file before the reset.
"""

import shlex
import time
from collections.abc import Callable, Collection
from typing import Final

from forge.plan.network import sockets
from forge.plan.network.sockets import TcpSocket
from praxis_frozen import Frozen

SOCKET_TABLES: Final = "cat /proc/net/tcp; cat /proc/net/tcp6 2>/dev/null || :"
"""A shell script that prints the TCP sockets of its network namespace."""

_ACCEPT_S: Final = 3.0
"""How long a server gets to accept its waiting connections. Until then they have no socket to copy."""
_POLL_S: Final = 0.1
INODES_AT_ONCE: Final = 5000

# The two system calls have the same numbers on all of Docker's architectures.
EACH_SOCKET: Final = r"""
my ($PIDFD_OPEN, $PIDFD_GETFD) = (434, 438);
sub each_socket {
  my ($visit) = @_;
  my %is_left = map { $_ => 1 } @ARGV;
  opendir(my $processes, "/proc") or die "/proc: $!\n";
  for my $pid (grep { /^[0-9]+$/ } readdir $processes) {
    last unless %is_left;
    opendir(my $descriptors, "/proc/$pid/fd") or next;
    for my $number (readdir $descriptors) {
      my ($inode) = readlink("/proc/$pid/fd/$number") =~ /^socket:\[([0-9]+)\]$/;
      next unless $is_left{$inode};
      my ($process, $socket);
      my $is_copied = open($process, "<&=", checked(syscall($PIDFD_OPEN, 0 + $pid, 0)))
        && open($socket, "+<&=", checked(syscall($PIDFD_GETFD, fileno($process), 0 + $number, 0)));
      next unless $is_copied;
      # The process may have closed the socket meanwhile, and have given its number to another.
      next unless (stat $socket)[1] == $inode;
      delete $is_left{$inode};
      $visit->($socket, $inode);
    }
  }
}
sub checked { print "error: cannot copy a socket: $!\n" if $_[0] < 0; return $_[0] }
"""
"""Perl code that defines `each_socket`, for programs that act on the sockets of other processes.

The program's arguments are inodes. `each_socket` calls a function with a duplicate of each such socket.
"""

_DISCONNECT: Final = r"""
my ($AF_UNSPEC, $EBUSY, $SHUT_RD, $SHUT_RDWR) = (pack("x16"), 16, 0, 2);
each_socket(sub { print disconnect($_[0]) ? "reset\n" : "error: cannot disconnect a socket: $!\n" });
sub disconnect {
  for my $attempt (0 .. 200) {
    return 1 if connect($_[0], $AF_UNSPEC);
    return 0 if $! != $EBUSY || $attempt == 200;
    shutdown($_[0], $attempt < 20 ? $SHUT_RD : $SHUT_RDWR);
    select(undef, undef, undef, 0.001);
  }
}
"""

Run = Callable[[str], str]
"""A function that runs a shell script and returns its output."""


class Resets(Frozen):
    """The number of connections that were reset, and why others are still open, if any are."""

    count: int
    problem: str = ""


def reset_connections(
    read_sockets: Callable[[], Collection[TcpSocket]], run: Run, is_refused: Callable[[TcpSocket], bool]
) -> Resets:
    """Reset the inbound connections that *is_refused* selects, and check that none is left.

    New connections must already be refused.

    Args:
        read_sockets: Returns the sockets in the server's network namespace.
        run: Runs a script in a place that sees the server's processes.
    """
    lines: list[str] = []
    tried: set[int] = set()
    deadline = time.monotonic() + _ACCEPT_S
    while True:
        inbound = sockets.inbound(read_sockets())
        left = [one for one in inbound if one.is_open and is_refused(one)]
        untried = sorted({one.inode for one in left if one.inode} - tried)
        if untried:
            batch = untried[:INODES_AT_ONCE]
            lines += run(shlex.join(["perl", "-e", EACH_SOCKET + _DISCONNECT, *map(str, batch)])).splitlines()
            tried.update(batch)
        elif any(not one.inode for one in left) and time.monotonic() < deadline:
            time.sleep(_POLL_S)
        else:
            return Resets(lines.count("reset"), _problem(left, lines))


def _problem(left: Collection[TcpSocket], output: Collection[str]) -> str:
    if not left:
        return ""
    errors = [line.removeprefix("error: ") for line in output if line.startswith("error: ")]
    if not any(one.inode for one in left):
        cause = "the server does not accept them, as when it is paused"
    elif errors:
        cause = errors[-1]
    else:
        cause = "Forge cannot see the process that holds them"
    return f"{len(left)} of its connections stayed open: {cause}"
