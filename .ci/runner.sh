# shellcheck shell=bash
# The runner of .ci/run, which sources this file in the repository's root and then calls run_steps. A step NAME is a function step_NAME.
#
# Queues. Each element of the array queues names steps that run one after another. The queues run side by side, after all other steps.
#
# Records. A step is skipped if it has passed on this machine with the same inputs. All steps have the same inputs, which list_inputs
# prints, so that none can be forgotten. A step that depends on anything else calls always_runs.

tmp=$(mktemp -d)                                   # for files that steps share; each step also has a directory $scratch
passed=${XDG_CACHE_HOME:-$HOME/.cache}/tidemill/ci # holds an empty file STEP-HASH for each pass
queues=()

# Prints the table of times on exit, after success or failure.
ended() {
  local code=$?
  [ ! -e "$tmp/times" ] || printf '\n== times\n%s\n' "$(cat "$tmp/times")"
  [ ! -e "$tmp/failed" ] || cat "$tmp/failed"
  [ $code -ne 0 ] || printf 'all steps passed in %d s\n' "$SECONDS"
  rm -rf "$tmp"
}
trap ended EXIT
trap 'exit 130' INT

# Keeps the current step from being recorded, for example because it draws a random seed or downloads packages without fixed versions.
always_runs() { touch "$scratch/always-runs"; }

# Describes every file of the checkout, also those that git ignores, the outside data, the installed programs, the machine, and the
# variables that change what tools and tests do.
list_inputs() {
  local dir dirs
  find . -path ./.git -prune -o -printf '%p %y %m %l\n'
  find . -path ./.git -prune -o -type f -exec sha256sum {} +
  git ls-files
  dir=${TIDEMILL_TEST_DATA:-../shared/data}
  [ ! -d "$dir" ] || find -L "$dir" -type f -printf '%p %s %T@\n'
  IFS=: read -ra dirs <<<"$PATH"
  for dir in "${dirs[@]}"; do
    [ ! -d "$dir" ] || find "$dir/" -maxdepth 1 -xtype f -exec stat -L -c '%n %s %Y' {} +
  done
  uname -srm
  grep -m 1 -E '^(flags|Features)' /proc/cpuinfo
  go env GOVERSION GOOS GOARCH GOAMD64 GOFLAGS GOEXPERIMENT CGO_ENABLED CC
  env | grep -E '^(TIDEMILL_|RAPID_|STANDIN_|GO|CGO_|JAVA_|PATH=|TZ=)'
}

# Sets inputs to a hash of the present inputs. It is empty if they cannot be listed, and in the long run, which draws new seeds.
hash_inputs() {
  inputs=
  [ "${TIDEMILL_TEST_LONG:-}" != 1 ] || return 0
  attempt list_inputs >"$scratch/inputs" 2>"$scratch/inputs.log"
  if [ "$status" -eq 0 ]; then
    inputs=$(LC_ALL=C sort "$scratch/inputs" | sha256sum | cut -c 1-32)
  else
    echo "no record applies, because the inputs cannot be listed: $(tail -n 1 "$scratch/inputs.log")"
  fi
}

# attempt COMMAND... runs a function in a subshell up to its first failure, and sets status. Never call it in an if or with ||, because
# bash then ignores set -e in the subshell.
attempt() {
  set +e
  (
    set -e
    "$@"
  )
  status=$?
  set -e
}

# run_step NAME runs a step unless it has a record, and adds it to the table. It notes a failure in $tmp/failed.
run_step() {
  local scratch=$tmp/step-$1 began=$SECONDS cpu=0 result=passed TIMEFORMAT='%0U + %0S' inputs before status
  printf '\n== %s\n' "$1"
  mkdir "$scratch"
  hash_inputs
  before=$inputs
  if [ -n "$before" ] && [ -e "$passed/$1-$before" ]; then
    echo "skipped: the step has passed on this machine with the same inputs; delete $passed/$1-$before to run it again"
    result=skipped
  else
    { time attempt "step_$1" 2>&1; } 2>"$scratch/cpu"
    cpu=$(($(cat "$scratch/cpu")))
    if [ "$status" -ne 0 ]; then
      result=FAILED
      echo "step $1 FAILED" >>"$tmp/failed"
    elif [ -n "$before" ] && [ ! -e "$scratch/always-runs" ]; then
      hash_inputs # if a file was edited while the step ran, it is not known which content passed
      { [ "$inputs" = "$before" ] && mkdir -p "$passed" && touch "$passed/$1-$before"; } || echo "the pass is not recorded"
    fi
  fi
  rm -rf "$scratch"
  printf '  %-10s %5d s %5d s of CPU  %s\n' "$1" $((SECONDS - began)) "$cpu" "$result" | tee -a "$tmp/times"
}

# run_queues QUEUE... runs queues side by side, and prints each step's output in one piece. It uses a pipeline, because commands that a
# script starts with & ignore Ctrl-C.
run_queues() {
  local name
  [ $# -gt 0 ] || return 0
  {
    for name in $1; do
      [ ! -e "$tmp/failed" ] || break
      printf '\n(%s begins at %d s)\n' "$name" "$SECONDS"
      run_step "$name" >"$tmp/output-$name" </dev/null 3>&-
      cat "$tmp/output-$name"
    done >&3 | run_queues "${@:2}"
  } 3>&1
}

# run_steps NAME... runs steps. After a failure, the running steps finish and no other begins.
run_steps() {
  local name i chosen=()
  for name in "$@"; do
    declare -F "step_$name" >/dev/null || { echo "there is no step $name; .ci/run lists the steps at its end"; exit 2; }
    for i in "${!queues[@]}"; do
      [[ " ${queues[i]} " != *" $name "* ]] || chosen[i]+=" $name "
    done
  done
  # One queue needs no buffered output, and the long run measures times.
  [ ${#chosen[@]} -gt 1 ] && [ "${TIDEMILL_TEST_LONG:-}" != 1 ] || chosen=('')
  for name in "$@"; do
    if [[ "${chosen[*]}" != *" $name "* ]] && [ ! -e "$tmp/failed" ]; then
      run_step "$name"
    fi
  done
  run_queues "${chosen[@]}"
  [ ! -e "$tmp/failed" ]
}
