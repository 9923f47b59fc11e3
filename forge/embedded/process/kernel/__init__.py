"""Access to the operating system: /proc, system calls, socket addresses and process trees."""
