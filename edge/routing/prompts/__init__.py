"""What routing knows of a prompt: its size, and which servers have its prefix cached.

These are only measurements. `balancing` chooses a server from them.
"""
