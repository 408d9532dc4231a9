#!/usr/bin/env bash
# Installs the pinned version of MiniStack, unless it is there. Needs `python3` with its `venv` module.
# It needs no Node, so that it can run beside `npm ci`.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../../.."
requirements=test/e2e/deploy/emulator/requirements.txt
venv=.venv/ministack

cmp -s "$requirements" "$venv/installed.txt" && exit
python3 -m venv --clear "$venv"
"$venv/bin/python" -m pip install --quiet --no-deps --no-compile -r "$requirements"
# Written last, so that an interrupted installation is repeated.
cp "$requirements" "$venv/installed.txt"
