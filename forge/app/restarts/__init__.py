"""Find the services and workloads whose start-up inputs have changed, and restart or reload them."""
