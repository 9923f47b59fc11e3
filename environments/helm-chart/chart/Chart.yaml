apiVersion: v2
name: web
description: Serves the node's /site directory.
version: 0.1.0
