"""Signatures themselves are tested with the state that they sign, in mesh/test_signed_state.py."""

import subprocess
import sys

import pytest


@pytest.mark.slow
def test_the_first_signature_imports_nothing():
    code = """
import sys
from grid.seal.signature import SigningKey, ec
key = SigningKey(b"", ec.generate_private_key(ec.SECP256R1()))
loaded = set(sys.modules)
key.sign(b"state")
print(set(sys.modules) - loaded)
"""
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "set()\n"
