import assert from 'node:assert/strict'

/** Beside a CDK that is too old, the constructs say which version they need. */
const entry = 'dynamodb-outbox/cdk'
const message = /2\.200\.0 or newer .* 2\.180\.0 is installed/
assert.throws(() => require(entry), message)
assert.rejects(import(entry), message)
