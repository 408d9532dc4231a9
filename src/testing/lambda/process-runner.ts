import { CONSUMER_MARK, DEV_VARIABLE } from '../../deployment/settings.ts'
import { DEFINITIONS_HOOK_KEY, REPORT_HOOK_KEY } from '../../handler/task/local-report.ts'
import { REPORT_ENDING } from './script-ending.ts'
import { SEND_TO_PARENT } from './script-messages.ts'

/**
 * Extra code for the child processes of the `dev` command. It tags stdout and stderr output with the invocation's
 * request id, and with the handler whose code has printed it. It also reports each loaded file to the parent process,
 * which watches those files for changes, and why the process ends. An event with `define` goes to the consumer's event
 * definitions, instead of to its handler.
 */
const FOR_DEV = `
${REPORT_ENDING}
describe = (error) => ({ message: describeThrown(error), childStack: String(error?.stack) })
// Each file only once: what does not fit into the channel's buffer is lost if the process exits.
const told = new Set()
const tell = (file) => {
  if (told.has(file) || /[\\\\/]node_modules[\\\\/]/.test(file)) return
  told.add(file)
  sendToParent({ file })
}
require('node:module').registerHooks?.({
  resolve: (specifier, context, next) => {
    const resolved = next(specifier, context)
    if (resolved.url.startsWith('file:')) tell(require('node:url').fileURLToPath(resolved.url))
    return resolved
  },
})
let applyDefinitions
wrap = (handler) => async (event, context) => {
  context[Symbol.for('${DEFINITIONS_HOOK_KEY}')] = (apply) => { applyDefinitions = apply }
  if (event.define === undefined) return handler(event, context)
  if (applyDefinitions === undefined) await handler({ Records: [] }, context)
  return applyDefinitions(event.define)
}
afterLoad = () => Object.keys(require.cache).forEach(tell)
for (const stream of [process.stdout, process.stderr]) {
  const write = stream.write.bind(stream)
  stream.write = (chunk, ...more) => {
    const origin = request.getStore()
    if (origin === undefined) return write(chunk, ...more)
    sendToParent({ ...origin, output: Buffer.from(chunk).toString() }, more.find((one) => typeof one === 'function'))
    return true
  }
}
`

/**
 * Returns the script that runs a Lambda handler in a child process. It is a string for `node -e`, because a separate
 * file would be missing if this package is bundled. The child exits when its parent does.
 */
export const processRunner = (isDev: boolean): string => `
${SEND_TO_PARENT}
const [url, name] = process.argv.slice(1)
const request = new (require('node:async_hooks').AsyncLocalStorage)()
let afterLoad
let wrap = (handler) => handler
let describe = (error) => ({ message: String(error?.message ?? error) })
let suspected = 'start-up code'
${isDev ? FOR_DEV : ''}
process.on('disconnect', () => process.exit(1))
process.on('uncaughtExceptionMonitor', () => request.exit(() => console.error('Nothing has caught this error. Is an await missing in your ' + suspected + '?')))
const imported = import(url)
// Node.js keeps the position of an ES module's syntax error to itself, unless the error passes through a vm script.
imported.catch((error) => {
  if (!(error instanceof SyntaxError)) return
  const { stack } = error
  try {
    require('node:vm').runInNewContext('throw error', { error }, { displayErrors: true })
  } catch {
    if (!error.stack.startsWith('file:')) error.stack = stack
  }
})
// Prints the stack, like Lambda's log.
imported.catch(console.error)
const loaded = imported.then((module) => {
  const handler = module[name] ?? module.default?.[name]
  if (typeof handler !== 'function')
    throw new TypeError('The module does not export a function ' + name + ', such as: export const ' + name + ' = createConsumer({ … })')
  if (process.env.${DEV_VARIABLE} && !globalThis[Symbol.for('${CONSUMER_MARK}')])
    throw new TypeError('This file creates no consumer, so its handler is not called. Name the file that calls createConsumer, and put the command that starts your app after it: npx dynamodb-outbox dev ship-order.ts -- npm start')
  return handler
})
const asJson = (_, value) => {
  if (value instanceof Set) return [...value]
  if (value instanceof Map) return Object.fromEntries(value)
  return typeof value === 'bigint' ? String(value) : value
}
const ready = (start) => {
  afterLoad?.()
  sendToParent({ start })
}
loaded.then(() => ready('loaded'), () => ready('failed'))
process.on('message', async ({ event, fields, requestId, deadline, scale, reporting }) => {
  if (event?.Records?.length !== 0) suspected = 'handler'
  const now = () => scale.origin + (Date.now() - scale.origin) * scale.speed
  const context = {
    ...fields,
    getRemainingTimeInMillis: () => Math.max(0, Math.floor(deadline - now())),
  }
  if (reporting) context[Symbol.for('${REPORT_HOOK_KEY}')] = (report) => {
    if (report.started) request.enterWith({ requestId, printer: { id: report.id, handler: report.handler } })
    sendToParent({ requestId, report: JSON.parse(JSON.stringify(report, asJson)) })
  }
  try {
    const handler = wrap(await loaded)
    sendToParent({ requestId, response: await request.run({ requestId }, handler, event, context) })
  } catch (error) {
    sendToParent({ requestId, error: { name: error?.name ?? 'Error', ...describe(error) } })
  }
})
`
