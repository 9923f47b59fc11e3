"""Faults as data: their records, links, firewall rules, and who calls whom."""
