name: tools
description: Installs the languages that CI and the search need, in micromamba's image of Debian 12.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        apt-get install --yes --no-install-recommends build-essential curl e2fsprogs maven openjdk-17-jdk-headless \
          procps python3 python3-venv xz-utils
        micromamba create --yes --channel conda-forge --prefix /opt/languages go-nocgo=1.26 nodejs=20
        ln --symbolic /opt/languages/bin/{go,node,npm,npx} /usr/local/bin
        echo CGO_ENABLED=1 >> "$GITHUB_ENV"
        echo CC=cc >> "$GITHUB_ENV"
        curl --proto =https --fail --silent --show-error https://sh.rustup.rs | sh -s -- -y --default-toolchain 1.95
        echo "$HOME/.cargo/bin" >> "$GITHUB_PATH"
        git config --global --add safe.directory "$PWD"
