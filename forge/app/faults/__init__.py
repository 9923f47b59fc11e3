"""Inject, check, time and restore faults. The data types are in forge/plan/faults/records.py.

kind, kinds      the interface of a kind of fault, and one class for each kind
inject, restore  the commands; `ending` is one action of a restore, and `timer` ends faults on time
checks           whether active faults still have an effect, and had something to act on
"""
