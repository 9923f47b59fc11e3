"""What routing knows of a prompt: its size, and which servers have its prefix cached."""
