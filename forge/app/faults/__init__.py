"""Inject, check, time and restore faults. The values are in forge/plan/faults.py.

kind, kinds      what a kind of fault must say, and one class for each
inject, restore  the commands; `ending` is one action of a restore, and `timer` ends faults on time
checks           whether active faults still have an effect, and had something to act on
"""
