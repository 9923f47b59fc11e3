"""Keeps released import paths working. The steps themselves are in forge/stack."""
