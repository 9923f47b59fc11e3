"""Prices: each upstream's price list and tariff, and which routes are free."""
