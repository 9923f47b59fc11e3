"""Rules that decide what a command may delete, which data that loses, and who owns it."""
