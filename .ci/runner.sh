# shellcheck shell=bash
# The runner of .ci/run, which sources this file in the repository's root and then calls run_steps.
#
# A step NAME is a function step_NAME. It may have a function inputs_NAME, which names the files that the step reads by calling files and
# packages, and prints the versions of the step's tools. The step is skipped if it has passed on this machine with the same inputs. A step
# without that function always runs, and so does every step of the long run, which draws new seeds.

tmp=$(mktemp -d)     # for files that steps share
scratch=$tmp/scratch # emptied before each step
passed=${XDG_CACHE_HOME:-$HOME/.cache}/tidemill/ci # holds an empty file STEP-HASH for each pass
step=
table=()

# Prints the table of times on exit, after success or failure.
ended() {
  local code=$?
  rm -rf "$tmp"
  [ -z "$step" ] || note FAILED
  [ ${#table[@]} -eq 0 ] || printf '\n== times\n%s\n' "$(printf '  %s\n' "${table[@]}")"
  if [ -n "$step" ]; then
    printf 'step %s FAILED\n' "$step"
  elif [ $code -eq 0 ]; then
    printf 'all steps passed in %d s\n' "$SECONDS"
  fi
}
trap ended EXIT

# note RESULT adds the current step to the table.
note() { table+=("$(printf '%-10s %5d s  %s' "$step" $((SECONDS - began)) "$1")"); }

# files PATHSPEC... adds files to the inputs. They need not be committed or added.
files() { git -c core.quotePath=false ls-files --cached --others --exclude-standard -- "$@" >>"$tmp/files"; }

# packages [FLAG...] PACKAGE... adds the source files of packages, and of all that they import from this module. It takes the flags of go
# list, such as -test and -tags. go.sum stands for the other modules.
packages() {
  local list template='{{if and .Module .Module.Main}}{{$dir := .Dir}}'
  for list in GoFiles CgoFiles CFiles CXXFiles HFiles SFiles EmbedFiles IgnoredGoFiles IgnoredOtherFiles; do
    template+="{{range .$list}}{{\$dir}}/{{.}}{{\"\\n\"}}{{end}}"
  done
  go list -deps -f "$template{{end}}" "$@" | while IFS= read -r file; do echo "${file#"$PWD"/}"; done >>"$tmp/files"
}

# Writes the hashes of the current step's files to $tmp/sums, and prints a hash of all its inputs. Besides those that the step names, these
# are the step's commands, the functions that steps share, the toolchain, and the variables that change what tests do.
hash_inputs() {
  local file name
  printf '%s\n' go.mod go.sum >"$tmp/files"
  {
    "inputs_$step"
    for name in $(compgen -A function); do
      case $name in
      "step_$step" | "inputs_$step") declare -f "$name" ;;
      step_* | inputs_*) ;;
      *) declare -f "$name" ;;
      esac
    done
    uname -srm
    go env GOVERSION GOOS GOARCH GOAMD64 GOFLAGS GOEXPERIMENT CGO_ENABLED
    "$(go env CC)" --version
    env | sed -nE '/^(TIDEMILL|RAPID|STANDIN)_|^GODEBUG=/p' | LC_ALL=C sort
  } >"$tmp/versions"
  # Git lists deleted files, and go list the main files that it generates for tests.
  LC_ALL=C sort -u "$tmp/files" | while IFS= read -r file; do
    [ ! -f "$file" ] || printf '%s\0' "$file"
  done | xargs -0 sha256sum >"$tmp/sums"
  cat "$tmp/versions" "$tmp/sums" | sha256sum | cut -c 1-32
}

# Sets record to the file that records a pass of the current step with its present inputs, or to nothing if the step must run in any case.
find_record() {
  record=
  [ "${TIDEMILL_TEST_LONG:-}" != 1 ] && declare -F "inputs_$step" >/dev/null || return 0
  # A test of the subshell's status would disable set -e inside it, and a failed command could then leave inputs out.
  set +e
  (
    set -e
    hash_inputs
  ) >"$tmp/hash" 2>"$tmp/hash.log"
  local code=$?
  set -e
  if [ $code -eq 0 ]; then
    record=$passed/$step-$(cat "$tmp/hash")
  else
    echo "the step runs, because its inputs cannot be listed: $(tail -n 1 "$tmp/hash.log")"
  fi
}

# run_steps NAME... runs steps in order, and stops at the first failure.
run_steps() {
  local name
  for name in "$@"; do
    declare -F "step_$name" >/dev/null || { echo "there is no step $name; .ci/run lists the steps at its end"; exit 2; }
  done
  for step in "$@"; do
    printf '\n== %s\n' "$step"
    began=$SECONDS
    rm -rf "$scratch"
    mkdir "$scratch"
    find_record
    if [ -e "$record" ]; then
      echo "skipped: the step has passed on this machine with the same inputs; delete $record to run it again"
      note skipped
      continue
    fi
    "step_$step" # do not call this in an if or with ||, which would disable set -e inside the step
    # If a file was edited while the step ran, it is not known which content passed.
    if [ -n "$record" ] && sha256sum --check --status "$tmp/sums" 2>/dev/null; then
      { mkdir -p "$passed" && touch "$record"; } || echo "the pass is not recorded, so the step will run again"
    fi
    note passed
    printf '== %s: %d s\n' "$step" $((SECONDS - began))
  done
  step=
}
