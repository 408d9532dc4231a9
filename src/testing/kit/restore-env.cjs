// Puts back the variables that Turborepo has removed from a task. turborepo.ts explains how it gets them.
// Every Node.js process below `dev` or a test loads this file, so it is plain CommonJS, and is shipped as it is.

const { readFileSync, realpathSync } = require('node:fs')
const { basename, dirname, join } = require('node:path')

/** These releases remove `NODE_OPTIONS` too, so this file never runs in their tasks. */
const TOO_OLD = /^2\.0\.[01]$/

const program = process.argv[1] ?? ''

/** @param {string} name The name of a package's executable. */
function isProgram(name) {
  return basename(program) === name && ['bin', '.bin'].includes(basename(dirname(program)))
}

/** @returns {string | undefined} The version of Turborepo, if this process is its launcher. */
function turboVersion() {
  if (!isProgram('turbo')) return undefined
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

/** Restores the variables once in each task. A variable that is missing anywhere else was removed on purpose. */
function restoreVariables() {
  const { NODE_OPTIONS = '', TURBO_HASH } = process.env
  const [copy] = /(?<=--conditions=local-aws-env-)[\w-]+/.exec(NODE_OPTIONS) ?? []
  if (copy === undefined || TURBO_HASH === undefined) return

  const { task, variables } = JSON.parse(Buffer.from(copy, 'base64url').toString())
  if (task === TURBO_HASH) return

  for (const [name, value] of Object.entries(variables)) process.env[name] ??= value
  const restored = Buffer.from(JSON.stringify({ task: TURBO_HASH, variables })).toString('base64url')
  process.env.NODE_OPTIONS = NODE_OPTIONS.replace(copy, restored)
}

restoreVariables()

// Next.js rewrites `NODE_OPTIONS` for its workers. It can drop one of two `--require` flags, or join their paths.
if (isProgram('next'))
  process.env.NODE_OPTIONS = (process.env.NODE_OPTIONS ?? '')
    .replace(/--require="(?:[^"\\]|\\.)*restore-env\.cjs" --conditions=local-aws-env-[\w-]+ ?/, '')
    .trim()
