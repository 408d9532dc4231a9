#!/usr/bin/env bash
# explore.sh model|chaos|order: runs a random test with a new seed, and prints the command that repeats it.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

seed=$((RANDOM * 32768 + RANDOM + 2))
case "$*" in
model) command="MODEL_SEED=$seed npm run test:source -- test/model test/integration/hostile" ;;
chaos) command="npm run chaos -- --minutes 10 --seed $seed" ;;
order) command="SHUFFLE_SEED=$seed npm test -- --maxWorkers 1 && SHUFFLE_SEED=$seed MODEL_RUNS=0.02 npx vitest run --mode rest --maxWorkers 1" ;;
*) echo 'Name the test: model, chaos or order.' >&2 && exit 2 ;;
esac

# Before the run, in case it is killed, and after it, where a reader looks first.
repeat="To repeat this run${GITHUB_SHA:+ on commit $GITHUB_SHA}: $command"
echo "$repeat" | tee -a "${GITHUB_STEP_SUMMARY:-/dev/null}"
trap 'echo "$repeat"' EXIT
bash -c "$command"
