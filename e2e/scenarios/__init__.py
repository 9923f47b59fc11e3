"""One independent module per scenario, each defining SCENARIO. e2e/catalog.py lists them."""
