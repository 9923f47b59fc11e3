"""Data that commands report: status, doctor findings, run progress and listings."""
