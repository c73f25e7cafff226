name: compilers
description: Installs the Rust of rust-toolchain.toml, and makes `cc` GCC 16.
runs:
  using: composite
  steps:
    - run: rustup toolchain install
      shell: bash
    # Ubuntu 24.04 ends at GCC 14. conda-forge builds GCC for both architectures.
    - uses: mamba-org/setup-micromamba@v3
      with:
        environment-name: gcc
        create-args: gcc=16
        condarc: "channels: [conda-forge]"
        init-shell: none
        cache-environment: true
    - run: sudo ln -s "$MAMBA_ROOT_PREFIX/envs/gcc/bin/gcc" /usr/local/bin/cc && cc --version
      shell: bash
