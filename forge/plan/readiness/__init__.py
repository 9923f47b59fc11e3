"""Rules that decide whether a program is ready, has finished or has crashed, and how long to wait."""
