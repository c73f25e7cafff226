name: last release
description: Builds the server from which the tests upgrade, and names it in RELEASED_NAMESRV. Needs the whole history.
runs:
  using: composite
  steps:
    - shell: bash
      env:
        RELEASE: 11acf59f # 0.13.0
      run: |
        git worktree add "$RUNNER_TEMP/release" "$RELEASE"
        cd "$RUNNER_TEMP/release"
        cargo build --locked --bin namesrv
        echo "RELEASED_NAMESRV=$PWD/target/debug/namesrv" >>"$GITHUB_ENV"
