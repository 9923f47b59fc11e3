"""Decode the text files that users write for Grid and the gateway."""

import webencodings


def text_of(data: bytes, errors: str = "strict") -> str:
    """Decode UTF-8, or the UTF-16 that PowerShell writes, without a byte order mark."""
    text: str = webencodings.decode(data, "utf-8", errors=errors)[0]
    return text
