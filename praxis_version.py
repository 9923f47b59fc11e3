"""The version of the running code. Installed metadata is slow to read, and changes with an upgrade."""

VERSION = "0.16.0.dev0"
