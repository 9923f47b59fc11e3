"""One independent module per scenario, each defining SCENARIO. e2e/main.py lists them."""
