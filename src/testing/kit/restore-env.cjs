// Puts back the variables that Turborepo has removed from a task. turborepo.ts explains how it gets them.
// Every Node.js process below `dev` or a test loads this file, so it is plain CommonJS, and is shipped as it is.

const { readFileSync, realpathSync } = require('node:fs')
const { join } = require('node:path')

/** These releases remove `NODE_OPTIONS` too, so this file never runs in their tasks. */
const TOO_OLD = /^2\.0\.[01]$/

/** @returns {string | undefined} The version of Turborepo, if this process is its launcher. */
function turboVersion() {
  const program = process.argv[1] ?? ''
  if (!/[\\/]bin[\\/]turbo$|[\\/]\.bin[\\/]turbo$/.test(program)) return undefined
  try {
    return JSON.parse(readFileSync(join(realpathSync(program), '../../package.json'), 'utf8')).version
  } catch {
    return undefined
  }
}

const version = turboVersion() ?? ''
if (TOO_OLD.test(version) && !/ --env-mode[= ]loose\b/.test(process.argv.join(' '))) {
  process.stderr.write(
    `dynamodb-outbox: Turborepo ${version} would remove the addresses of the local DynamoDB and SQS, and your app could use your AWS account. Upgrade turbo, or add --env-mode=loose.\n`,
  )
  process.exit(1)
}

const [, copy] = /--conditions=local-aws-env-([\w-]+)/.exec(process.env.NODE_OPTIONS ?? '') ?? []
// Turborepo sets `TURBO_HASH` for each task. Elsewhere, a missing variable was removed on purpose.
if (copy !== undefined && process.env.TURBO_HASH !== undefined)
  for (const [name, value] of Object.entries(JSON.parse(Buffer.from(copy, 'base64url').toString())))
    process.env[name] ??= value
