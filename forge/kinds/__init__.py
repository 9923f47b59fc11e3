"""The kinds of resource in a lab, such as clusters, services and certificates, with one module each.

A module's `desire` lists the resources that the lab file asks for. Its `apply` creates or updates one of
them, and its `remove` cleans up after one.
"""
