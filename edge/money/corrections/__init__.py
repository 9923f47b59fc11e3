"""Correcting a day's recorded cost after a wrong price, as `praxis-edge reprice` does."""
