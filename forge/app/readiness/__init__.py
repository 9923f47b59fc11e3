"""Observe services, workloads and forwards, and wait until `forge.plan.readiness` judges them ready."""
