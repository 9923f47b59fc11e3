"""Faults as data: their records, links, firewall rules, and who calls whom."""

from forge import moved

moved.forward(__name__, "records")
