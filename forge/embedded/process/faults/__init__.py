"""Faults on processes and between them: pauses, delays, partitions and refusals."""
