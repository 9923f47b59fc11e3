"""External commands (helm, kustomize, exec steps) and HTTP requests that stack steps use."""
