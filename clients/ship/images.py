"""Reads an image's archive."""

import json
import tarfile


def unpack(path, folder):
    """Writes the image's files into `rootfs` of `folder`, and its `config.json`. Returns `folder`."""
    with tarfile.open(path) as archive:
        [manifest] = json.load(archive.extractfile("manifest.json"))
        [layer] = manifest["Layers"]
        with tarfile.open(fileobj=archive.extractfile(layer), mode="r|") as files:
            files.extractall(folder / "rootfs", filter="fully_trusted")
        (folder / "config.json").write_bytes(archive.extractfile(manifest["Config"]).read())
    return folder
