"""A lab's addresses and ports: allocating them, and reading which ones a program listens on."""
