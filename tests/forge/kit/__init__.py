"""Support code that Forge's tests share."""
