"""The arguments and subcommands of `praxis-edge`, whose entry point is `edge.main`."""
