"""The `usage` filter: count every request, keep the counts in a file, and cap what third parties are paid."""
