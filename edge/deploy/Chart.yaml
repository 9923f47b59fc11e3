apiVersion: v2
name: praxis-gateway
description: The Praxis Grid gateway, as an edge, consumer or provider
version: 0.16.0-dev
