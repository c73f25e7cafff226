# Does this change make the NameServer slower? For GitHub Actions; copy it to .github/workflows/.
#
# It takes two measurements. Instruction counts are exact and the same on any machine, but exclude
# system calls. `loadgen compare` runs the servers of the merge base and of the change on one
# machine and reports their ratio, so a slow runner affects both alike.
name: compare
on: pull_request

permissions:
  contents: read

jobs:
  compare:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the merge base

      - uses: ./.github/actions/compilers

      - uses: actions/cache@v5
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
          cargo build --release --locked

      - name: Count instructions
        run: |
          sudo apt-get update -qq && sudo apt-get install -qq -y valgrind
          cargo bench -p namesrv --bench icount --no-default-features --locked

      # Fails unless a regression is excluded. Exit code 3 means that a run had no verdict, so it is repeated once.
      - name: Compare
        if: always() && steps.build.outcome == 'success'
        shell: bash # with pipefail
        run: |
          compare() {
            target/release/loadgen compare --a ../base-target/release/namesrv --b target/release/namesrv \
              --min-effect 5% --fail-if slower --json comparison.json --html comparison.html --out comparison \
              | tee --append "$GITHUB_STEP_SUMMARY"
          }
          compare || { code=$?; ((code == 3)) || exit "$code"; compare; }
          jq -r '.notes[] | select(startswith("Not measured")) | "::warning::" + .' comparison.json

      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: comparison
          path: |
            comparison
            comparison.html
            comparison.json
