# shellcheck shell=bash
# Runs loadgen and judges its verdict, for .ci/large-cluster and .ci/scenarios. Needs jq.

target=${CARGO_TARGET_DIR:-target}
result=$target/loadgen-result.json
readonly NO_VERDICT=3

fail() {
  echo "$0: $*" >&2
  exit 1
}

# Takes the build's folder and loadgen's options, and sets `code` to loadgen's exit code. SERVER_IO chooses the engine.
run_loadgen() {
  local build=$target/$1
  shift
  rm -f "$result"
  code=0
  # Without --server, loadgen would prefer a server that already runs on this machine.
  "$build/loadgen" "$@" --server "'$build/namesrv'${SERVER_IO:+ -Dnamesrv.io=$SERVER_IO}" --quiet --json "$result" || code=$?
  [[ -f $result ]] || fail "the run could not take place"
  jq -e '.answers.read > 0' "$result" >/dev/null || fail "no response was checked"
}

# Fails for wrong responses or a slow server. Without a verdict, it repeats the run once, and then only warns.
check_speed() {
  run_loadgen release "$@"
  if ((code == NO_VERDICT)); then run_loadgen release "$@"; fi
  case $code in
    0) ;;
    "$NO_VERDICT") echo "${GITHUB_ACTIONS:+::warning::}The machine is too noisy for a verdict on: loadgen $*" ;;
    *) fail "loadgen $* has exited with $code" ;;
  esac
}
