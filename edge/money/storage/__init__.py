"""The usage file, an SQLite database: its schema, its connections, its totals and its charges."""
