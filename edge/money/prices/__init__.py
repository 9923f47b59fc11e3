"""Prices: each upstream's price list and tariff, and the price book that chooses among them."""
