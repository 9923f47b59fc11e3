"""`route_headers` tells a client which server answered."""

import pytest

from tests.edge.kit.short_form_gateway import Office, in_virtual_time

pytestmark = pytest.mark.slow


def route_of(reply):
    return reply.fields.get(b"x-praxis-site"), reply.fields.get(b"x-praxis-server")


@in_virtual_time
async def test_the_names_are_shown_only_if_asked_for(tmp_path):
    async with Office(tmp_path) as office:
        own = await office.add()
        paid = await office.add_fallback()
        await office.start()
        assert route_of(await office.ask()) == (None, None)
        office.config["route_headers"] = True
        await office.reload()
        assert route_of(await office.ask(stream=True)) == (b"local", b"127.0.0.1-%d" % own.port)
        await own.fall_ill("stopped")
        assert route_of(await office.ask()) == (b"fallback", b"127.0.0.1-%d" % paid.port)
        await paid.fall_ill("stopped")
        assert route_of(await office.ask()) == (None, None)
