"""Meter one request and its answer without a gateway."""

import json
from functools import cache

from edge.config.spending import Spending
from edge.filters.metering.meter import TokenMeter
from edge.filters.usage.options import PaidUpstream
from edge.filters.usage.tariffs import find_prices
from edge.money.prices.price_list import PriceList
from edge.money.prices.tariffs import Payee, Tariff
from edge.wire.faults import End, RemoteFault
from tests.edge.kit import exchanges

WALL = 1_798_761_600  # 2027-01-01
TYPED = PriceList({"input": 2.0, "output": 10.0, "cache_read": 1.0})
PAID = Tariff("api", Payee("chat", "api"), Spending(), TYPED)
PROMPT = {"input": "word" * 100}
"""Estimated as 100 tokens."""
DEFAULT_OUTPUT = 256


@cache
def listed(model, url=None, billing="priced", **typed):
    entry = PaidUpstream(cluster="api", model=model, spending=Spending(**typed), url=url, billing=billing)
    return find_prices(entry, url or "")


def encoded(answer):
    """Return a dict as a JSON body, a list as a stream of events, and bytes as they are."""
    if isinstance(answer, list):
        return b"".join(b"data: %b\n\n" % encoded(event) for event in answer)
    return answer if isinstance(answer, bytes) else json.dumps(answer).encode()


def form(**fields):
    part = b'--x\r\nContent-Disposition: form-data; name="%b"\r\n\r\n%b\r\n'
    return b"".join(part % (name.encode(), value) for name, value in fields.items()) + b"--x--\r\n"


class Attempt:
    """A request that has left. *asked* is its JSON members or its form. An own server has no *tariff*."""

    def __init__(self, asked, path="chat/completions", tariff=PAID):
        fields = {b"content-type": b"multipart/form-data; boundary=x"} if isinstance(asked, bytes) else {}
        request = exchanges.request(target=f"/v1/{path}".encode(), fields=fields, body=encoded(asked))
        self.clock = exchanges.StillClock(1.0)
        self.exchange = exchanges.exchange(request, clock=self.clock)
        self.exchange.is_forwarded = True
        self.meter = TokenMeter(request, 4, DEFAULT_OUTPUT)
        if tariff is not None:
            self.meter.begin_paid(request, tariff)

    def receive(self, answer, seconds=3):
        """Take an answer that runs for *seconds*. A number is an error's status, and None is silence."""
        if isinstance(answer, int):
            self.exchange.status = answer
        elif answer is not None:
            self.exchange.status = 200
            self.exchange.reply_at = self.clock.now
            self.exchange.observer = self.meter
            self.exchange.sent_bytes = len(encoded(answer))
            self.meter.observe(encoded(answer), False)
        self.clock.now += seconds
        return self

    def settle(self, end=End.COMPLETE):
        """Return the tokens to charge. *end* is an End, or the Cause of the upstream's failure."""
        if not isinstance(end, End):
            self.exchange.fault = RemoteFault(end, unsent=False)
            end = End.UPSTREAM_BROKE
        self.exchange.end = end
        self.exchange.ended_at = self.clock.now
        self.clock.now += 60  # which must not be charged
        self.meter.finish()
        return self.meter.settle(self.exchange)
