"""A MariaDB server with a binary log of rows. Starting it needs root."""

from harness import install, proc


def start_mariadb(servers):
    """Returns the port of a new server, and a function that runs SQL in its database `shop`."""
    def sql(text, database="shop"):
        return proc.run(["mariadb", "--no-defaults", "-h", "127.0.0.1", "-P", port, "-u", "root", "--batch", "--raw",
                         "--skip-column-names", "--default-character-set=utf8mb4", database], stdin=text)

    program = install.apt("mariadbd", "mariadb-server")
    home, [port] = servers.directory / "mariadb", proc.free_ports(1)
    options = ["--no-defaults", f"--datadir={home}", "--user=root", "--innodb-log-file-size=8M"]
    proc.run(["mariadb-install-db", *options, "--auth-root-authentication-method=normal", "--skip-test-db"])
    server = servers.program("mariadb", [
        program, *options, f"--port={port}", "--bind-address=127.0.0.1", f"--socket={home}/socket", "--log-bin=binlog",
        "--binlog-format=ROW", "--default-time-zone=+00:00", "--character-set-server=utf8mb4"])
    server.wait_for_output("ready for connections")
    sql("CREATE DATABASE shop", "mysql")
    return port, sql
