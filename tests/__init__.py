"""The test suite. Its layout mirrors the source tree."""
