# Checks a pull request. The tests that need Java, root or minutes run weekly (.ci/run --all).
# It also runs on main, to fill the caches: a pull request can read those of its base branch, but not
# those of other pull requests.
name: pull request
on:
  pull_request:
  push:
    branches: [main]
  workflow_call: # by release.yml

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/compilers
      - uses: Swatinem/rust-cache@v2
        with:
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - run: cargo fmt --all --check
      - run: cargo clippy --workspace --all-targets --locked -- -D warnings
      - run: cargo clippy --workspace --test external --locked -- -D warnings
      - run: cargo test --workspace --locked
      - run: cargo test --workspace --locked --test external
      - run: ".ci/group waits -- --skip observe::page::"
      - name: The tests of the ring
        run: |
          .ci/group tools --test rt
          .ci/group tools --lib -- rt::
      - name: Something runs every ignored test
        run: .ci/unrun

  page-scripts:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with: { node-version: 26 }
      - run: tests/page/check

  bench-scripts:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with: { python-version-file: .python-version }
      - run: benches/check

  dependencies:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
        with:
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - run: cargo install --locked cargo-deny@0.22.3
      - run: cargo deny --locked check

  instructions:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/compilers
      - uses: Swatinem/rust-cache@v2
        with:
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - run: sudo apt-get update -qq && sudo apt-get install -qq -y valgrind
      - run: cargo bench -p namesrv --bench icount --no-default-features --locked

  # Both servers are measured alternately, so a slow runner affects them alike (tuning/ci/README.md).
  compare:
    if: github.workflow != 'release'
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 2 # HEAD merges the pull request into its first parent, the base commit
      - uses: ./.github/actions/compilers
      - uses: Swatinem/rust-cache@v2
        with:
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - name: Build the base commit
        if: github.event_name == 'pull_request'
        run: git worktree add ../base HEAD^ && cd ../base && cargo build --release --locked --bin namesrv
      - run: cargo build --release --locked
      - name: The change needs no more CPU time, and delays no requests
        if: github.event_name == 'pull_request'
        shell: bash # with pipefail
        run: |
          compare() {
            target/release/loadgen compare --a ../base/target/release/namesrv --b target/release/namesrv \
              --min-effect 5% --fail-if slower --json comparison.json | tee --append "$GITHUB_STEP_SUMMARY"
          }
          # A run without a verdict is repeated once.
          compare || { code=$?; ((code == 3)) || exit "$code"; compare; }
          jq -r '.notes[] | select(startswith("Not measured")) | "::warning::" + .' comparison.json
