"""Value types for the delay, jitter, loss and bandwidth limit of links and network faults."""

from praxis_frozen import Frozen


class Impairment(Frozen):
    """The delay, loss and bandwidth limit of a link or a network fault.

    Attributes:
        delay_s: The one-way delay in seconds, which varies uniformly by up to `jitter_s`.
        loss: The share of packets to drop, from 0 to 1.
        rate: The bandwidth limit in bits per second, or 0 for no limit.
    """

    delay_s: float = 0.0
    jitter_s: float = 0.0
    loss: float = 0.0
    rate: int = 0

    @property
    def is_cut(self) -> bool:
        return self.loss == 1

    def then(self, other: Impairment) -> Impairment:
        """Return the combined effect on a packet that meets this impairment, and then *other*."""
        if self.is_cut or other.is_cut:
            return CUT
        return Impairment(
            round(self.delay_s + other.delay_s, 6),
            round(self.jitter_s + other.jitter_s, 6),
            round(1 - (1 - self.loss) * (1 - other.loss), 9),
            min(filter(None, (self.rate, other.rate)), default=0),
        )

    def __str__(self) -> str:
        parts = {
            f"{self.delay_s * 1000:g}ms delay": self.delay_s,
            f"{self.jitter_s * 1000:g}ms jitter": self.jitter_s,
            f"{self.loss * 100:g}% loss": self.loss,
            f"{self.rate / 1e6:g}Mbit": self.rate,
        }
        return ", ".join(text for text, value in parts.items() if value) or "unimpaired"


CLEAR = Impairment()
CUT = Impairment(loss=1.0)


class LinkResource(Frozen):
    """A link between two clusters or services, with the impairment of each direction.

    The ends are given as keys, such as `cluster/east`.
    """

    first: str
    second: str
    forward: Impairment
    backward: Impairment

    def __str__(self) -> str:
        if self.forward == self.backward:
            return f"{self.forward} each way"
        directions = ((self.forward, self.second), (self.backward, self.first))
        return " and ".join(f"{how} to {end.partition('/')[2]}" for how, end in directions if how != CLEAR)
