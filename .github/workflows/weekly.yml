# Finds out whether a new C compiler or C library breaks the build, before users have it.
name: weekly
on:
  schedule:
    - cron: "17 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  debian-testing:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - run: sudo apt-get update -qq && sudo apt-get install -qq -y debian-archive-keyring mmdebstrap
      - run: rustup toolchain install # that of rust-toolchain.toml
      - run: sudo --preserve-env env "PATH=$PATH" .ci/debian-testing
