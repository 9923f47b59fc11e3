"""Benchmarks that compare targets within one run and report medians and ratios. They assert no timings."""
