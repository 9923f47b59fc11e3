"""Put earlier usage into a usage file."""

from edge.money.storage.usage_file import add_rows, writing


def add_usage(file, rows):
    with writing(file) as database:
        add_rows(database, rows)
