"""The in-memory object store, its SQLite journal and watch fan-out."""
