"""A program that prints its arguments and LEAK_* variables in many encodings, and the means to undo those."""

import base64
import html
import json
import os
import re
import shlex
import sys
import time
from contextlib import suppress
from urllib.parse import quote, quote_plus


def encodings(value):
    data = value.encode()
    yield from (value, repr(value), repr(data), json.dumps(value), json.dumps(json.dumps(value)))
    yield from (quote(value), quote_plus(value), quote(quote(value, safe="")), html.escape(value))
    yield from (shlex.quote(value), value.replace("'", "''"), data.hex(), data.hex().upper())
    yield from (f"postgres://app:{value}@db/shop", f"password={value}", f"Bearer {value}")
    for prefix in (b"", b"a:", b"app:"):
        encoded = base64.b64encode(prefix + data + b"@db").decode()
        yield from (encoded, quote_plus(encoded), base64.urlsafe_b64encode(prefix + data).decode())


def decodings(text):
    """Yield the text, and what its words give as hex or base64 from any offset."""
    yield text
    for word in set(re.findall(r"[\w+/-]{10,}", text, re.ASCII)):
        for part in (word[offset:] for offset in range(4)):
            yield base64.b64decode(part[: len(part) // 4 * 4].replace("-", "+").replace("_", "/")).decode(
                "latin-1"
            )
            with suppress(ValueError):
                yield bytes.fromhex(part[: len(part) // 2 * 2]).decode("latin-1")


if __name__ == "__main__":
    values = [value for name, value in os.environ.items() if name.startswith("LEAK_")]
    for value in values + [word for word in sys.argv[1:] if not word.startswith("--")]:
        sys.stdout.writelines(f"{form}\n" for form in encodings(value))
    sys.stdout.write(f"ready: leaky:bookworm in {os.environ.get('MODE')}, {os.environ.get('COLOR')}\n")
    time.sleep(600 if "--stay" in sys.argv else 0)
    sys.exit(1 if "--fail" in sys.argv else 0)
