#!/usr/bin/env bash
# try-package.sh <tarball> <DynamoDB engine>: installs the package in an empty project, writes an event and handles it.
set -euo pipefail
app=$(mktemp -d)
cp "$1" "$app/package.tgz"
cp "$(dirname "${BASH_SOURCE[0]}")/../test/e2e/fit/app/app.ts" "$app/app.ts"
cd "$app"
echo '{ "private": true, "type": "module" }' > package.json
clients=(client-dynamodb lib-dynamodb client-sqs client-eventbridge)
npm install ./package.tgz "$2" "${clients[@]/#/@aws-sdk/}"
echo 'await handleOneEvent()' >> app.ts
node app.ts
echo 'The event was handled.'
