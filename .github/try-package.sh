#!/usr/bin/env bash
# try-package.sh <tarball> <DynamoDB engine>: installs the package in an empty project, writes an event and handles it.
# Then does the same with README's program and its line for `dev`.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
app=$(mktemp -d)
cp "$1" "$app/package.tgz"
cp "$root/test/e2e/fit/app/app.ts" "$app/app.ts"
cd "$app"
echo '{ "private": true, "type": "module" }' > package.json
clients=(client-dynamodb lib-dynamodb client-sqs client-eventbridge)
npm install ./package.tgz "$2" tsx "${clients[@]/#/@aws-sdk/}"
echo 'await handleOneEvent()' >> app.ts
node app.ts
echo 'The event was handled.'

npm pkg delete type
awk '/^```/ { on = 0 } $0 == "// shop.ts" { on = 1 } on' "$root/README.md" > shop.ts
line=$(grep -m1 '^npx dynamodb-outbox dev ' "$root/README.md")
# `dev` runs until it is stopped. Job control gives it a process group, so that its children stop too.
set -m
bash -c "$line" < /dev/null > dev.log 2>&1 &
dev=$!
set +m
trap 'kill -- -$dev || true; cat dev.log' EXIT
SECONDS=0
until grep -qs 'Shipped.*17' dev.log; do
  kill -0 $dev && ((SECONDS < 300)) || { echo "README's order was not shipped." && exit 1; }
  sleep 1
done
