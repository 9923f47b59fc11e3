"""The schema of `network.links`."""

import re
from itertools import permutations, product
from typing import Annotated, Final, Self

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from forge.durations import seconds
from forge.spec.fields import DurationOrZero, SpecModel, Text, field_error, missing_field_error

MAX_DELAY_S: Final = 60.0
MAX_NAMES: Final = 32
_MAX_ENTRIES: Final = 256
_RATES: Final = range(8_000, 100_000_000_001)
_PERCENT = r"(100(\.0{1,3})?|[0-9]{1,2}(\.[0-9]{1,3})?)%"
_RATE = r"([0-9]{1,9}(?:\.[0-9]{1,3})?)([kKmMgG])bit"


def fraction(percent: str) -> float:
    """Convert `2%` or `2` to a probability. Raises ValueError if it is not a number."""
    return float(percent.removesuffix("%")) / 100


def bits_per_second(rate: str) -> int:
    """Convert a rate such as `10Mbit` to bits per second. Returns 0 if it is malformed."""
    found = re.fullmatch(_RATE, rate)
    return round(float(found[1]) * 1000 ** " kmg".index(found[2].lower())) if found else 0


def _delay(value: str) -> str:
    if seconds(value) > MAX_DELAY_S:
        raise field_error("FG0111", f"must be at most {MAX_DELAY_S:g}s")
    return value


def _loss(value: object) -> object:
    if not (isinstance(value, str) and re.fullmatch(_PERCENT, value)):
        raise field_error("FG0165", "not a percentage", "write 0% to 100%, such as 0.5%")
    return value


def _rate(value: object) -> object:
    if not (isinstance(value, str) and bits_per_second(value) in _RATES):
        raise field_error("FG0165", "not a rate", "write 8kbit to 100Gbit, such as 10Mbit")
    return value


_Delay = Annotated[DurationOrZero, AfterValidator(_delay)]
_Loss = Annotated[Text, BeforeValidator(_loss), Field(json_schema_extra={"pattern": f"^{_PERCENT}$"})]
_Rate = Annotated[Text, BeforeValidator(_rate), Field(json_schema_extra={"pattern": f"^{_RATE}$"})]
_Names = Annotated[tuple[Text, ...], Field(max_length=MAX_NAMES)]


class Link(SpecModel):
    """The quality of the network between clusters and services. Every value applies to each direction."""

    between: _Names = Field(
        default=(), description="Two to 32 clusters or services; sets both directions of every pair."
    )
    from_: _Names = Field(
        default=(), alias="from", description="Instead of between: the senders of a single direction."
    )
    to: _Names = Field(default=(), description="With from: the receivers.")
    delay: _Delay | None = Field(
        default=None, description="One-way delay, at most 60s: 40ms makes a round trip of 80 ms."
    )
    jitter: _Delay | None = Field(
        default=None, description="The delay varies evenly by up to this much, without reordering."
    )
    loss: _Loss | None = Field(default=None, description="Share of packets that are dropped, such as 2%.")
    rate: _Rate | None = Field(default=None, description="Bits per second, from 8kbit to 100Gbit.")

    @model_validator(mode="after")
    def _complete(self) -> Self:
        one_way = self.from_ or self.to
        if not (self.from_ and self.to and not self.between if one_way else len(self.between) > 1):
            raise missing_field_error(
                "FG0165", "needs either two or more names in between, or both from and to"
            )
        if (self.delay, self.jitter, self.loss, self.rate) == (None,) * 4:
            raise missing_field_error("FG0165", "needs a delay, jitter, loss or rate")
        return self

    @property
    def directions(self) -> list[tuple[str, str]]:
        """Each (sender, receiver) pair that the link covers, with the names as written."""
        return [*permutations(self.between, 2), *product(self.from_, self.to)]


Links = Annotated[tuple[Link, ...], Field(max_length=_MAX_ENTRIES)]
