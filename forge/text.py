"""Decode the text files that users write for Forge.

A file that belongs to another tool, such as .gitignore or a Compose file, is decoded as that tool does it.
"""

import webencodings


def text_of(data: bytes, errors: str = "strict") -> str:
    """Decode UTF-8, or the UTF-16 that PowerShell writes, without a byte order mark."""
    text: str = webencodings.decode(data, "utf-8", errors=errors)[0]
    return text
