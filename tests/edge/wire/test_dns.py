"""Concurrent DNS lookups are shared and survive cancellation."""

import asyncio
from dataclasses import dataclass, field

import pytest

from edge.wire.dns import DnsResolver, system_lookup


@dataclass
class Resolver:
    """A resolver that blocks until released. asked: the names looked up, in order."""

    answer: tuple[str, ...] | Exception
    asked: list[str] = field(default_factory=list)
    may_answer: asyncio.Event = field(default_factory=asyncio.Event)

    async def look_up(self, name: str) -> tuple[str, ...]:
        self.asked.append(name)
        await self.may_answer.wait()
        if isinstance(self.answer, Exception):
            raise self.answer
        return self.answer


async def test_concurrent_callers_share_one_lookup() -> None:
    resolver = Resolver(("10.0.0.1", "10.0.0.2"))
    names = DnsResolver(resolver.look_up)
    asking = [asyncio.ensure_future(names.addresses("a.example")) for _ in range(50)]
    await asyncio.sleep(0)
    for one in asking[:25]:  # includes the caller that started the lookup
        one.cancel()
    await asyncio.sleep(0)
    resolver.may_answer.set()
    assert await asyncio.gather(*asking[25:]) == [resolver.answer] * 25
    assert resolver.asked == ["a.example"]
    assert await names.addresses("a.example") == resolver.answer
    assert resolver.asked == ["a.example"] * 2


@pytest.mark.parametrize("error", [OSError("no such name"), UnicodeError("label empty")], ids=repr)
async def test_a_failed_lookup_raises_oserror_for_all_callers(error: Exception) -> None:
    resolver = Resolver(error)
    names = DnsResolver(resolver.look_up)
    asking = [asyncio.ensure_future(names.addresses("a..b")) for _ in range(2)]
    resolver.may_answer.set()
    found = await asyncio.gather(*asking, return_exceptions=True)
    assert [type(each) for each in found] == [OSError, OSError]


@pytest.mark.parametrize("address", ["127.0.0.1", "::1"])
async def test_an_ip_address_needs_no_lookup(address: str) -> None:
    assert await DnsResolver(Resolver(()).look_up).addresses(address) == (address,)


async def test_the_system_resolver_resolves_localhost() -> None:
    assert "127.0.0.1" in await DnsResolver(system_lookup).addresses("localhost")
