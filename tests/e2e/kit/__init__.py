"""Support code that the verifier's tests share."""
