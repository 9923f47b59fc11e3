"""Answer DNS queries for a lab's names. No I/O."""

import contextlib
from collections.abc import Sequence

import dns.exception
import dns.flags
import dns.message
import dns.rcode
import dns.rdatatype
import dns.reversename
import dns.rrset

from forge.embedded.process.hosts import Names

_TTL_S = 5
_PLAIN_DNS_SIZE = 512
_RECORD_SIZE = 16


def answer(packet: bytes, names: Names, search: Sequence[str]) -> bytes | None:
    """Return the response to a DNS query, or None if the query is not for one of the lab's *names*.

    *search* lists the DNS search domains that the client may have appended to a name. A known name without an
    address, such as a stopped service's, gets NXDOMAIN.
    """
    response = _empty_response(packet)
    if response is None:
        return None
    question = response.question[0]
    asked = question.name.to_text(omit_final_dot=True).lower()
    spellings = [asked, *(asked.removesuffix(f".{domain}") for domain in search)]
    name = next((spelling for spelling in spellings if spelling in names), None)
    records: Sequence[str] = ()
    if question.rdtype == dns.rdatatype.PTR:
        records = _reverse(question, names)
        if not records:
            return None
    elif name is None:
        return None
    elif not names[name]:
        response.set_rcode(dns.rcode.NXDOMAIN)
    elif question.rdtype == dns.rdatatype.A:
        # A truncated answer would send the asker to the machine's name server, over TCP.
        room = max(response.request_payload, _PLAIN_DNS_SIZE) - len(packet)
        records = names[name][: room // _RECORD_SIZE]
    if records:
        response.answer.append(
            dns.rrset.from_text_list(question.name, _TTL_S, "IN", question.rdtype, records)
        )
    response.flags |= dns.flags.AA
    return response.to_wire()


def failure(packet: bytes) -> bytes | None:
    """Build the SERVFAIL response to a DNS query, or return None if the packet is not a valid query."""
    response = _empty_response(packet)
    if response is None:
        return None
    response.set_rcode(dns.rcode.SERVFAIL)
    return response.to_wire()


def _empty_response(packet: bytes) -> dns.message.Message | None:
    try:
        response = dns.message.make_response(dns.message.from_wire(packet), recursion_available=True)
    except dns.exception.DNSException:
        return None
    return response if len(response.question) == 1 else None


def _reverse(question: dns.rrset.RRset, names: Names) -> list[str]:
    with contextlib.suppress(dns.exception.DNSException):
        address = dns.reversename.to_address(question.name)
        return [f"{name}." for name, addresses in names.items() if list(addresses) == [address]][:1]
    return []
