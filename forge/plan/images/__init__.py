"""Rules for images: when to rebuild or push one, for which platform, and to which registry."""
