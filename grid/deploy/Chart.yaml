apiVersion: v2
name: grid-operator
description: The Praxis Grid operator, with its CRDs
version: 0.16.0-dev
