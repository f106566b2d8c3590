"""Container engines that keep everything in a test's directory. They need root, and pull no image."""

import contextlib

from harness import install, namespaces, proc


class Podman:
    """Debian's Podman, serving Docker's API. `env` is the environment of its clients."""

    def __init__(self, servers):
        install.apt("podman", "podman", "runc", "containernetworking-plugins", "iptables")
        work = servers.directory / "podman"
        work.mkdir()
        (work / "storage.conf").write_text(
            f'[storage]\ndriver = "vfs"\nrunroot = "{work}/run"\ngraphroot = "{work}/graph"\n')
        (work / "containers.conf").write_text(
            '[containers]\ndefault_ulimits = ["nofile=10000:10000", "nproc=4096:4096"]\n'
            '[engine]\nruntime = "runc"\ncgroup_manager = "cgroupfs"\nevents_logger = "file"\n')
        self.env = {"CONTAINERS_STORAGE_CONF": work / "storage.conf", "CONTAINERS_CONF": work / "containers.conf",
                    "DOCKER_HOST": f"unix://{work}/socket"}
        service = servers.program("podman", ["podman", "system", "service", "--time=0", self.env["DOCKER_HOST"]],
                                  env=self.env)
        servers.defer(lambda: self("rm", "--all", "--force", expect=None))
        service.wait_until("Podman listens", (work / "socket").exists)

    def __call__(self, *args, **process):
        return proc.run(["podman", *args], env=self.env, **process)

    def network(self):
        return contextlib.nullcontext()


class Docker:
    """Debian's Docker engine, in network, mount and process namespaces of its own, so its containers end with it."""

    API = "1.41"

    def __init__(self, servers):
        work = servers.directory / "docker"
        work.mkdir()
        (work / "daemon.json").write_text("{}")
        self.env = {**install.docker(), "DOCKER_HOST": f"unix://{work}/socket", "DOCKER_API_VERSION": self.API,
                    "DOCKER_CONFIG": work / "client"}
        script = f'mount -t tmpfs tmpfs /run && {install.apt("ip", "iproute2")} link set lo up && exec "$@"'
        self._daemon = servers.program("dockerd", [
            "unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c", script, "sh",
            "tini-static", "--", "dockerd", f"--host={self.env['DOCKER_HOST']}", f"--config-file={work}/daemon.json",
            # A relative parent keeps the containers within our control group.
            f"--data-root={work}/root", "--cgroup-parent=chronik-engine", "--iptables=false", "--oom-score-adjust=0",
        ], env=self.env)
        self._daemon.wait_for_output("API listen on")
        # Only the engine removes a container's control groups.
        servers.defer(lambda: [self("rm", "--force", id_) for id_ in self("ps", "--all", "--quiet").split()])

    def __call__(self, *args, **process):
        return proc.run(["docker", *args], env=self.env, **process)

    def network(self):
        """Moves this thread, and the threads and processes that it starts, to where ports are published."""
        return namespaces.entered(f"/proc/{self._daemon.process.pid}/ns/net")
