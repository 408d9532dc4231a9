// Puts back the variables that Turborepo has removed from a task. turborepo.ts explains how it gets them.
// Every Node.js process below `dev` or a test loads this file, so it is plain CommonJS, and is shipped as it is.

const { basename, dirname } = require('node:path')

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
const program = process.argv[1] ?? ''
if (basename(program) === 'next' && ['bin', '.bin'].includes(basename(dirname(program))))
  process.env.NODE_OPTIONS = (process.env.NODE_OPTIONS ?? '')
    .replace(/--require="(?:[^"\\]|\\.)*restore-env\.cjs" --conditions=local-aws-env-[\w-]+ ?/, '')
    .trim()
