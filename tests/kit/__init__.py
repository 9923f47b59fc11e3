"""Support code that the tests of several packages share."""
