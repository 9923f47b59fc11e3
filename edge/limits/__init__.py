"""Limits that travel with shared keys. Where a gateway's file states no limit, it applies its peers'.

    stated      reads the limits of the gateway's own file
    rules       decides which of its peers' limits a gateway inherits
    documents   decides what each gateway publishes, and which documents are abandoned
    cache       keeps all documents, and the gateway's ID, beside the key file
    standing    puts these together for one configuration
    filters     adds the filters that an inherited limit needs

`edge.keys.sharing` exchanges the documents with the store.
"""
