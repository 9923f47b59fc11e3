"""The `model_authorization` filter: restrict the models that a tenant may use."""
