"""Contract-tested fakes and builders of test data."""
