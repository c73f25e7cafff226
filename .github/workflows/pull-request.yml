# Checks a pull request. The tests that need Java, root or minutes run before a release (.ci/run).
name: pull request
on: pull_request

permissions:
  contents: read

concurrency:
  group: pull-request-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/registry
            target
          key: test-${{ hashFiles('Cargo.lock', 'rust-toolchain.toml') }}
      - run: cargo fmt --all --check
      - run: cargo clippy --workspace --all-targets --locked -- -D warnings
      - run: cargo test --workspace --locked
      - name: Every ignored test belongs to a group
        run: .ci/group list

  dependencies:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
      - run: cargo install --locked cargo-deny
      - run: cargo deny --locked check

  # Instruction counts are exact, but leave out system calls. So `loadgen compare` also measures the
  # servers of the merge base and of the change, alternately: a slow runner affects both alike.
  compare:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the merge base

      - uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/registry
            target
          key: compare-${{ hashFiles('Cargo.lock', 'rust-toolchain.toml') }}

      # Both with the toolchain and the lock file of their own commit, as they would be released.
      - name: Build the merge base and the change
        id: build
        run: |
          base=$(git merge-base HEAD "origin/$GITHUB_BASE_REF")
          git worktree add ../base "$base"
          (cd ../base && cargo build --release --locked --bin namesrv --target-dir ../base-target)
          cargo build --release --locked -p namesrv -p loadgen --bins

      - name: Count instructions
        run: |
          sudo apt-get update -qq && sudo apt-get install -qq -y valgrind
          cargo bench --bench icount --no-default-features --locked

      # Fails when the change needs at least 5 % more CPU time per request, and that is no accident.
      - name: Compare
        if: always() && steps.build.outcome == 'success'
        run: |
          target/release/loadgen compare \
            --a ../base-target/release/namesrv --b target/release/namesrv \
            --rounds 10 --fail-if slower --html comparison.html --out comparison \
            >> "$GITHUB_STEP_SUMMARY"

      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: comparison
          path: |
            comparison
            comparison.html
