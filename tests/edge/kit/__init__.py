"""Support code that the gateway's tests share."""
