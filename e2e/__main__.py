"""`python -m e2e` is `grid-e2e`."""

from e2e.main import main

main()
