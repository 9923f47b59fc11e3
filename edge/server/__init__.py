"""Server lifecycle: build, activate and reload a configuration, shed load and drain."""
