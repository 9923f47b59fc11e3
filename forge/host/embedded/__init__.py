"""Run a lab's services, networks and volumes on the embedded runtime, which needs no container engine."""
