"""The `json_body_field` filter: copy a JSON body field, usually the model, to a header."""
