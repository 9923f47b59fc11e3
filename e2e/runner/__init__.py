"""Run scenarios under background traffic, record what happens and judge it."""
