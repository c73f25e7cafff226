name: compilers
description: Installs the Rust of rust-toolchain.toml, and makes `cc` a compiler for the tests' C23.
runs:
  using: composite
  steps:
    - run: rustup toolchain install
      shell: bash
    # The newest GCC that the runner has. Its default, GCC 13, does not know -std=gnu23.
    - run: sudo ln -s "$(command -v gcc-14)" /usr/local/bin/cc
      shell: bash
