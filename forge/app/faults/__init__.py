"""Inject, check, time and restore faults. The values are in forge/plan/faults.py."""
