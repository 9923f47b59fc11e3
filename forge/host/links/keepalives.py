"""Send a TCP keepalive from a client's socket, in case the RST packet of `fault refuse` was lost.

The kernel sends one reset for each connection, and never repeats it. If that packet is lost, as when a node
no longer tracks the connection, an idle caller waits for ever. So its socket is made to send one TCP
keepalive. If the connection has ended, the target answers with a new reset.
"""

import shlex
from collections.abc import Sequence
from typing import Final

from forge.host.links.resets import EACH_SOCKET, INODES_AT_ONCE, Run

# Each option is a level and a name: SO_KEEPALIVE, TCP_KEEPIDLE, TCP_KEEPINTVL, TCP_KEEPCNT, TCP_USER_TIMEOUT.
# Option 11 is TCP_INFO. An idle time of 1 s with a long interval sends one keepalive during the wait.
# No copy of a socket is kept during the wait, because its process could then not close it.
_SEND_KEEPALIVES: Final = r"""
my ($KEEPALIVE, $IDLE, $INTERVAL, $COUNT, $USER_TIMEOUT) = ([1, 9], [6, 4], [6, 5], [6, 6], [6, 18]);
my $ESTABLISHED = 1;
sub get { return unpack("i", getsockopt($_[0], $_[1][0], $_[1][1])) }
sub set { setsockopt($_[0], $_[1][0], $_[1][1], 0 + $_[2]) }
sub state_and_unanswered { return unpack("C x2 C", getsockopt($_[0], 6, 11)) }
my %settings;
each_socket(sub {
  my ($socket, $inode) = @_;
  my (undef, $unanswered) = state_and_unanswered($socket);
  return if $unanswered || get($socket, $USER_TIMEOUT) || get($socket, $COUNT) < 2;
  $settings{$inode} = [map { [$_, get($socket, $_)] } $KEEPALIVE, $IDLE, $INTERVAL];
  set($socket, @$_) for [$INTERVAL, 600], [$KEEPALIVE, 1], [$IDLE, 1];
});
select(undef, undef, undef, 1.5);
each_socket(sub {
  my ($socket, $inode) = @_;
  return unless $settings{$inode};
  my ($state, $unanswered) = state_and_unanswered($socket);
  set($socket, @$_) for @{$settings{$inode}};
  print "silent $inode\n" if $state == $ESTABLISHED && $unanswered;
});
"""


def send_keepalives(inodes: Sequence[int], run: Run) -> set[int]:
    """Send one TCP keepalive on each socket, and return the inodes of those that got no ACK and no RST.

    Socket options are then restored. A socket is left alone if one more unanswered keepalive could end it,
    as with TCP_USER_TIMEOUT, because it may belong to another connection whose peer is only cut off.

    Args:
        run: Runs a script in a place that sees the sockets' processes.
    """
    lines: list[str] = []
    for start in range(0, len(inodes), INODES_AT_ONCE):
        batch = map(str, inodes[start : start + INODES_AT_ONCE])
        lines += run(shlex.join(["perl", "-e", EACH_SOCKET + _SEND_KEEPALIVES, *batch])).splitlines()
    return {int(line.removeprefix("silent ")) for line in lines if line.startswith("silent ")}
