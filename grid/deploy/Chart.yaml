apiVersion: v2
name: grid-operator
description: The Praxis Grid operator, with its CRDs
version: 0.15.0-dev
