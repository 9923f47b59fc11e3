"""Load balancing among equal servers, and the queue for when all of them are full."""
