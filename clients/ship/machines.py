"""Debian machines with systemd and SSH: containers of systemd-nspawn in the test's own network. This needs root."""

import pathlib
import shutil

from harness import install, proc
from harness.network import Network

PACKAGES = "systemd-sysv,dbus,openssh-server,python3-apt,sudo,xz-utils"
# Arguments: the machine's cgroup, its network namespace, and the image. All mounts end with the machine.
BOOT = """
echo $$ > "$1/cgroup.procs"
exec nsenter --net="/run/netns/$2" unshare --cgroup --pid --mount-proc --kill-child sh -ec '
    mount -t cgroup2 none /sys/fs/cgroup
    mount -t tmpfs none /run
    mount -t overlay none -o "lowerdir=$1,upperdir=upper,workdir=work" root
    exec systemd-nspawn --boot --directory=root --keep-unit --register=no --link-journal=no --resolv-conf=off' - "$3"
"""


def _image():
    def build(folder):
        proc.run([install.apt("mmdebstrap", "mmdebstrap"), "--variant=apt", f"--include={PACKAGES}",
                  "--dpkgopt=force-unsafe-io", "bookworm", folder / "root"], timeout=1800)

    return install.once("debian", [PACKAGES], build) / "root"


def _remove_cgroup(cgroup):
    (cgroup / "cgroup.kill").write_text("1")
    proc.wait_until(f"{cgroup} is empty", lambda: "populated 0" in (cgroup / "cgroup.events").read_text())
    for procs in sorted(cgroup.rglob("cgroup.procs"), key=lambda path: -len(path.parts)):
        procs.parent.rmdir()


class Machines:
    """Running machines, by number. Root logs in with `ssh_options`."""

    def __init__(self, servers, numbers):
        install.apt("systemd-nspawn", "systemd-container")
        install.apt("ssh", "openssh-client")
        self.network = Network(servers, numbers)
        key = servers.directory / "ssh-key"
        proc.run(["ssh-keygen", "-t", "ed25519", "-N", "", "-f", key])
        self.ssh_options = ["-F/dev/null", f"-oIdentityFile={key}", "-oUserKnownHostsFile=/dev/null",
                            "-oStrictHostKeyChecking=no", "-oBatchMode=yes", "-oLogLevel=ERROR"]
        booting = {number: self._boot(servers, number, key.with_suffix(".pub")) for number in numbers}
        for number, program in booting.items():
            program.wait_until("SSH answers", lambda: self.run(number, "echo up", expect=None) == "up\n", every=0.5)

    def _boot(self, servers, number, public_key):
        name = self.network.namespace(number)
        folder = servers.directory / name
        for part in ("root", "work", "upper/root/.ssh", "upper/etc"):
            (folder / part).mkdir(parents=True)
        shutil.copy(public_key, folder / "upper/root/.ssh/authorized_keys")
        (folder / "upper/etc/hosts").write_text("127.0.0.1 localhost machine\n")
        (folder / "upper/etc/hostname").write_text("machine\n")
        (folder / "upper/etc/resolv.conf").touch()
        mount = proc.run(["findmnt", "--first-only", "--noheadings", "--types=cgroup2", "--output=TARGET"])
        own = pathlib.Path("/proc/self/cgroup").read_text().rpartition("0::/")[2]
        cgroup = pathlib.Path(mount.strip(), own.strip(), name)
        cgroup.mkdir()
        servers.defer(lambda: _remove_cgroup(cgroup))
        return servers.program(name, ["sh", "-ec", BOOT, "-", cgroup, name, _image()], cwd=folder)

    def run(self, number, command, **process):
        return proc.run(["ssh", *self.ssh_options, self.network.address(number), command], **process)
