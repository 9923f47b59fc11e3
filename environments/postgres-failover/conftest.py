import psycopg
import pytest


@pytest.fixture
def sql(lab):
    """Run a statement on whichever server takes writes, or with `role="standby"` on the standby."""
    addresses = [lab.address("primary"), lab.address("standby")]
    settings = {
        "host": ",".join(address.host for address in addresses),
        "port": ",".join(str(address.port) for address in addresses),
        "user": "postgres",
        "password": lab.secret("password").decode(),
        "autocommit": True,
    }

    def sql(statement, *parameters, role="primary", synchronous_commit="on"):
        options = f"-c synchronous_commit={synchronous_commit}"
        with psycopg.connect(**settings, target_session_attrs=role, options=options) as connection:
            cursor = connection.execute(statement, parameters)
            return [row[0] for row in cursor] if cursor.description else []

    def replicating():
        return sql("SELECT sync_state FROM pg_stat_replication") == ["sync"]

    lab.fault.kill("standby").restore()  # an earlier test may have promoted it
    lab.wait_until(replicating, within="60s")
    sql("CREATE TABLE IF NOT EXISTS writes (value text)")
    return sql
