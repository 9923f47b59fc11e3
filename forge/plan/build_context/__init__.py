"""Parsers for a Containerfile and its .dockerignore, which tell which files a build reads."""
