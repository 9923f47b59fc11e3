"""Kubernetes' bundled type definitions, and the schemas, OpenAPI and protobuf decoding built on them.

Differences from kube-apiserver:

- DeleteOptions and WatchEvent list only the kinds of the current group.
- The deprecated /watch/ paths are not documented.
- Enum values have no descriptions, because the Go constants' comments are not packaged.
- CustomResourceDefinition comes from version 0.36 of Kubernetes' Go packages, the oldest in Debian. Other
kinds come from 0.32.
"""
