"""A PostgreSQL server with logical decoding. Starting it needs root."""

import pathlib
import shutil

from harness import install, proc


def start_postgres(servers):
    """Returns the port of a new server, and a function that runs SQL on it."""
    def sql(text):
        return proc.run([programs / "psql", "-h", "127.0.0.1", "-p", port, "-U", "postgres", "-v", "ON_ERROR_STOP=1"],
                        stdin=text)

    install.apt("pg_ctlcluster", "postgresql")
    programs = max(pathlib.Path("/usr/lib/postgresql").glob("*/bin"))
    home, [port] = servers.directory / "postgres", proc.free_ports(1)
    home.mkdir()
    shutil.chown(home, "postgres")
    servers.directory.chmod(0o755)
    # PostgreSQL refuses to run as root. A change of the user clears the signal for the parent's death.
    user = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", "--pdeathsig=KILL"]
    proc.run([*user, programs / "initdb", "--auth=trust", "--no-sync", "--encoding=UTF8", home], cwd=home)
    server = servers.program("postgres", [*user, programs / "postgres", "-D", home, "-p", port, "-h", "127.0.0.1",
                                          "-k", home, "--wal_level=logical"], cwd=home)
    # Its children leave its process group, so only the server itself can end them all.
    servers.defer(lambda: proc.run([*user, programs / "pg_ctl", "stop", "--mode=immediate", "-D", home], cwd=home))
    server.wait_for_output("ready to accept connections")
    return port, sql
