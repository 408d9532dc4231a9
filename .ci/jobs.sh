# Runs named jobs, goes on after a failure, and ends with a table. `.ci/run` declares the jobs.

# Guards against a hang, and leaves room for a busy machine.
limit_seconds=${JOB_LIMIT_SECONDS:-2700}

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

setups=() all_jobs=()
declare -A command_of=() needs_of=() about=() group_of=() result_of=() seconds_of=() running=() follower_of=() late=()
declare -A gate_command_of=() gate_omits=()
groups=0 sharing= is_gate=

# setup <name> <command>: runs once before the jobs, if one of them needs it.
setup() {
  setups+=("$1")
  command_of[$1]=$2
}

# job <name> <the setups that it needs> <command> <what it checks>
job() {
  all_jobs+=("$1")
  needs_of[$1]=$2 command_of[$1]=$3 about[$1]=$4
  [ -n "$sharing" ] || groups=$((groups + 1))
  group_of[$1]=$groups
}

# gate <job> [<another command> [<what that leaves out>]]: adds a job to the gate, which runs by default.
gate() { gate_command_of[$1]=${2:-${command_of[$1]}} gate_omits[$1]=${3:-}; }

# The jobs below begin when those above have ended. They run three at a time, or alone.
side_by_side() { sharing=yes groups=$((groups + 1)); }
one_by_one() { sharing=; }

# start <name> <when its log is shown: live or afterwards> <niceness>
start() {
  printf '\n== %s starts\n' "$1"
  seconds_of[$1]=$SECONDS
  : >"$scratch/$1.log"
  # The limit is `wait_until`'s. After a signal, this passes it on to the job's process group, and kills that a minute later.
  # With a duration of 0, the `timeout` of uutils would pass on no signal.
  timeout --kill-after 60 1d nice -n "$3" bash -euo pipefail -c "${command_of[$1]}" </dev/null >>"$scratch/$1.log" 2>&1 &
  running[$1]=$!
  if [ "$2" = live ]; then
    # Ends only with the job, so that it also shows what the job prints after a signal.
    (trap '' INT TERM HUP && exec tail -n +1 -f -s 0.1 --pid "${running[$1]}" "$scratch/$1.log") &
    follower_of[$1]=$!
  fi
}

# Prints the processes of a job that has reached the limit, and stops it.
stop_if_late() {
  [[ -z ${late[$1]:-} ]] && ((SECONDS - ${seconds_of[$1]} > limit_seconds)) || return 0
  late[$1]=$(ps -A -ww --forest -o pid,ppid,stat,etime,time,wchan,args |
    awk -v root="${running[$1]}" 'NR == 1 || $1 == root || $2 in tree { tree[$1]; print substr($0, 1, 300) }') || late[$1]=unknown
  kill "${running[$1]}" 2>/dev/null || true
}

# Waits until at most this many are running. Prints the output and the result of each that ends.
wait_until() {
  local name code
  while ((${#running[@]} > $1)); do
    sleep 0.1
    for name in "${!running[@]}"; do
      stop_if_late "$name"
      kill -0 "${running[$name]}" 2>/dev/null && continue
      code=0
      wait "${running[$name]}" || code=$?
      unset "running[$name]"
      seconds_of[$name]=$((SECONDS - ${seconds_of[$name]}))
      result_of[$name]=FAILED
      [[ $code != 0 || -n ${late[$name]:-} ]] || result_of[$name]=passed
      if [ -n "${follower_of[$name]:-}" ]; then
        wait "${follower_of[$name]}" || true
      elif [ -s "$scratch/$name.log" ]; then
        printf '\n== %s printed\n' "$name" && cat "$scratch/$name.log"
      fi
      if [ -n "${late[$name]:-}" ]; then
        printf '%s was stopped, because it did not end in %s s. Its processes were:\n%s\n' \
          "$name" "$limit_seconds" "${late[$name]}" | tee -a "$scratch/$name.log"
      fi
      printf -- '-- %s: %s, %s s\n' "$name" "${result_of[$name]}" "${seconds_of[$name]}"
    done
  done
}

# run_together <how many at a time> <name…>
#
# All but the first run at a lower CPU priority, so name the longest first. At equal priority, a mostly sequential job can
# get only a fraction of a core beside jobs with many processes.
run_together() {
  local at_once=$1 shown=afterwards niceness=0 name
  shift
  (($# > 1)) || shown=live
  for name; do
    wait_until $((at_once - 1))
    start "$name" "$shown" "$niceness"
    niceness=5
  done
  wait_until 0
}

# Ctrl-C does not reach the jobs, because `timeout` gives each its own process group.
interrupt() {
  kill "${running[@]}" 2>/dev/null || true
  wait
  exit 130
}

is_ready() {
  local need
  for need in ${needs_of[$1]}; do [ "${result_of[$need]}" = passed ] || return 1; done
}

# Repeats how each failed job ended, because the output of later jobs has buried it.
repeat_failures() {
  local name
  for name; do
    [[ ${result_of[$name]:-} = FAILED && -s $scratch/$name.log ]] || continue
    printf '\n== %s ended with\n' "$name"
    tail -n 80 "$scratch/$name.log"
  done
}

# Prints what the gate has not run.
report_omissions() {
  local name
  printf '\n%-16s %s\n' job 'left out of the gate. To run it, name the job or use --all'
  for name in "${all_jobs[@]}"; do
    if [ -z "${gate_command_of[$name]:-}" ]; then
      printf '%-16s the whole job: %s\n' "$name" "${about[$name]}"
    elif [ -n "${gate_omits[$name]}" ]; then
      printf '%-16s %s\n' "$name" "${gate_omits[$name]}"
    fi
  done
}

# report <name…>: prints the table. Returns 1 unless all have passed.
report() {
  local name failed=()
  printf '\n%-16s %-8s %7s\n' job result seconds
  for name; do
    printf '%-16s %-8s %7s\n' "$name" "${result_of[$name]:-not run}" "${seconds_of[$name]:--}"
    [ "${result_of[$name]:-}" = passed ] || failed+=("$name")
  done
  [ -z "$is_gate" ] || report_omissions
  ((${#failed[@]} > 0)) || { printf '\nAll passed in %s s.\n' "$SECONDS" && return; }
  printf '\nNot passed, after %s s: %s\n' "$SECONDS" "${failed[*]}"
  return 1
}

# Prints a line with the path and the content's hash for each changed tracked file.
changed_files() {
  git diff --name-only --diff-filter=D HEAD 2>/dev/null || return 0
  git diff -z --name-only --diff-filter=d HEAD | xargs -0r cksum
}

# run_jobs [--list | --all | [--gate] <name…>]: without an argument, runs the gate.
run_jobs() {
  local name group wanted=() needs=' ' needed=() ready
  if [ "$*" = --list ]; then
    for name in "${all_jobs[@]}"; do printf '%-16s %s\n' "$name" "${about[$name]}"; done
    return
  fi
  if [ "$*" = --all ]; then
    set -- "${all_jobs[@]}"
  elif [[ $# = 0 || $1 = --gate ]]; then
    is_gate=yes
    if (($# > 1)); then shift; else set -- "${!gate_command_of[@]}"; fi
  fi
  for name; do
    if [[ -z $name || -z ${group_of[$name]:-} ]]; then
      echo "There is no job \"$name\". Use --all or --list alone, or name some of these: ${all_jobs[*]}" >&2
      return 2
    fi
    [ -n "$is_gate" ] || continue
    if [ -z "${gate_command_of[$name]:-}" ]; then
      echo "The job \"$name\" is not part of the gate. Run it without --gate." >&2
      return 2
    fi
    command_of[$name]=${gate_command_of[$name]}
  done
  for name in "${all_jobs[@]}"; do
    if [[ " $* " = *" $name "* ]]; then wanted+=("$name") needs+="${needs_of[$name]} "; fi
  done
  for name in "${setups[@]}"; do
    if [[ $needs = *" $name "* ]]; then needed+=("$name"); fi
  done

  changed_files >"$scratch/changed"
  trap interrupt INT TERM HUP
  # Setups mostly wait for downloads, so all run at once.
  run_together "${#needed[@]}" "${needed[@]}"
  for ((group = 1; group <= groups; group++)); do
    ready=()
    for name in "${wanted[@]}"; do
      if ((${group_of[$name]} == group)) && is_ready "$name"; then ready+=("$name"); fi
    done
    run_together 3 "${ready[@]}"
  done
  if ! changed_files | diff "$scratch/changed" -; then
    echo 'These tracked files have changed during the run. No job may do that.'
    wanted+=(unchanged) result_of[unchanged]=FAILED
  fi
  repeat_failures "${needed[@]}" "${wanted[@]}"
  report "${needed[@]}" "${wanted[@]}"
}
