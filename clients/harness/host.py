"""Says what the suites may change on this machine, before they do. It uses only the standard library."""

import os
import sys

from . import install

OF_ANY_USER = f"""\
These tests download tools into {install.CACHE}, and into the caches of Maven, Go, npm, pip, cargo and micromamba.
"""
OF_ROOT = """\
As root, they may also change this machine:
- They install the Debian packages that they lack, such as Chromium, kcat, Kerberos, PostgreSQL and Podman. These stay.
  A temporary /usr/sbin/policy-rc.d keeps their services from starting during the installation.
  Before it, `dpkg --configure --pending` finishes any installation that was interrupted, also one of yours.
- While a test runs, it may have network namespaces with files in /etc/netns, bridges with addresses in 10.0.0.0/8,
  Podman's firewall rules, loop devices, mounts and control groups.
"""


def announce():
    """Prints the notice. Root at a terminal must agree to it once."""
    is_root, agreed = os.geteuid() == 0, install.CACHE / "agreed"
    print(OF_ANY_USER + OF_ROOT * is_root, end="", file=sys.stderr, flush=True)
    if is_root and sys.stdin.isatty() and not (agreed.exists() and agreed.read_text() == OF_ROOT):
        print("Go on? [y/N] ", end="", file=sys.stderr, flush=True)
        if sys.stdin.readline().strip().lower() not in ("y", "yes"):
            sys.exit("Nothing was changed. Other users can run the tests that do not need root.")
        agreed.parent.mkdir(parents=True, exist_ok=True)
        agreed.write_text(OF_ROOT)
