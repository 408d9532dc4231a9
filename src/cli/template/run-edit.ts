import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { realpathSync, statSync } from 'node:fs'
import { basename } from 'node:path'
import { pathToFileURL } from 'node:url'
import { loadAdvice, loadersOf } from '../../console/loader/loader.ts'
import { scriptArguments } from '../../testing/lambda/script-arguments.ts'
import { onScriptMessage, SEND_TO_PARENT } from '../../testing/lambda/script-messages.ts'
import { type Io, usageError } from '../io.ts'
import { findMistakes } from './check-edit.ts'
import { EDITED_BY, type Template } from './cloudformation.ts'

const EDIT_MS = 60_000
/** How long to wait for work that the edit has started, but not awaited. */
const DRAIN_MS = 2000

/** The script of the child process. It is a string for `node -e`, because the CLI is bundled into one file. */
const EDITOR = `
${SEND_TO_PARENT}
const answer = (message) => sendToParent(message, () => process.exit())
// JSON would silently drop or empty these values. As text, the parent finds them.
const reveal = (_, value) => {
  if (value === undefined || Number.isNaN(value)) return String(value)
  const kind = Object.prototype.toString.call(value)
  if (Array.isArray(value) && Object.keys(value).length > value.length) return kind + ' with a property'
  return / (String|Number|Boolean|Null|Array|Object)]/.test(kind) ? value : kind
}
process.once('message', async ({ url, template }) => {
  const propertiesOf = (type) => {
    const all = Object.values(template.Resources)
    const found = all.filter(({ Type }) => Type === type).map((resource) => (resource.Properties ??= {}))
    if (found.length === 0) throw new Error('The template has no ' + type + '. Its types are ' + [...new Set(all.map(({ Type }) => Type))].sort().join(', '))
    return new Proxy(found, { set(list, key, value) {
      if (key === 'length' || key >= 0) return Reflect.set(list, key, value)
      throw new Error('propertiesOf returns a list. Set ' + key + ' on each of its elements')
    } })
  }
  try {
    const { default: exported } = await import(url)
    const edit = exported?.default ?? exported
    if (typeof edit !== 'function') throw new Error('Its default export must be a function: export default function (template, propertiesOf) { … }')
    const result = await edit(template, propertiesOf)
    if (result !== template && (result?.Resources || result?.Parameters || result?.Outputs)) throw new Error('It returned a copy. Change the template in place, and return nothing')
    const isBusy = await new Promise((resolve) => {
      process.once('beforeExit', () => resolve(false))
      setTimeout(resolve, ${DRAIN_MS}, true).unref()
    })
    if (isBusy) console.error('warning: The edit has left work running, whose changes are not in the template. Await each promise.')
    answer({ json: JSON.stringify(template, reveal) })
  } catch (error) {
    // Node tells the line of a module's syntax error only if nothing catches it.
    if (error instanceof SyntaxError && /^ +at .*node:internal/.test(error.stack.split('\\n')[1])) throw error
    answer({ error: String(error?.message ?? error), stack: error?.stack })
  }
})
`

type Answer = { readonly json: string } | { readonly error: string; readonly stack?: string }

/** Returns the template as the file of `--edit` has changed it. Throws a usage error if the edit fails or is unsound. */
export async function runEdit([file = '', ...more]: readonly string[], generated: Template, io: Io): Promise<Template> {
  if (more.length > 0) throw usageError('--edit takes one file. Import your other edits there, and call them.')
  if (statSync(file, { throwIfNoEntry: false })?.isFile() !== true)
    throw usageError(`There is no file ${JSON.stringify(file)}. Give --edit an .mjs file that changes the template.`)

  const path = realpathSync(file)
  const answer = await runInChild(path, generated, io)
  if ('error' in answer) {
    const [, frame = ''] = answer.stack?.replaceAll(pathToFileURL(path).href, path).split(path) ?? []
    const [line = ''] = /^:\d+/.exec(frame) ?? []
    const advice = /\.[cm]?[jt]s$/.test(file) ? loadAdvice(file, answer.error) : ['Give --edit an .mjs file.']
    throw usageError([`${file}${line}: ${answer.error.replace(/\.$/, '')}. Nothing was written.`, ...advice].join('\n'))
  }

  const edited: Template = JSON.parse(answer.json)
  const [mistake] = findMistakes(generated, edited)
  if (mistake !== undefined) throw usageError(`${file}: ${mistake} Nothing was written.`)

  if (answer.json === JSON.stringify(generated)) io.err(`warning: ${file} has not changed the template.\n`)
  const lost = Object.keys(generated.Outputs).filter((key) => !(key in edited.Outputs))
  if (lost.length > 0) io.err(`warning: ${file} has removed the outputs ${lost.join(', ')}.\n`)

  return { ...edited, Metadata: { ...edited.Metadata, [EDITED_BY]: basename(file) } }
}

/**
 * In a child process, neither the file nor a program that it starts can print into the output of `--json`. The template
 * travels as JSON, so no two of its resources share an object.
 */
async function runInChild(path: string, template: Template, { err, signal }: Io): Promise<Answer> {
  const child = spawn(process.execPath, [...loadersOf(path)[0], '--no-warnings', ...scriptArguments(EDITOR)], {
    stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    timeout: EDIT_MS,
    killSignal: 'SIGKILL',
    signal,
  })
  for (const output of [child.stdout, child.stderr]) {
    output?.setEncoding('utf8').on('data', err)
    child.once('exit', () => AbortSignal.timeout(DRAIN_MS).addEventListener('abort', () => output?.destroy()))
  }

  let answer: Answer | undefined
  onScriptMessage(child, (message: Answer) => {
    answer = message
  })
  child.send({ url: pathToFileURL(path).href, template })

  const [code] = await once(child, 'close')
  if (child.killed) return { error: `It took more than ${EDIT_MS / 1000} s` }
  return answer ?? { error: `It ended with exit code ${code} before the edit had finished` }
}
