import { realpathSync, statSync } from 'node:fs'
import { basename } from 'node:path'
import { pathToFileURL } from 'node:url'
import { loadAdvice, loadersOf } from '../../console/loader/loader.ts'
import { EDITED_BY, type Template } from '../../template/cloudformation.ts'
import { type Io, usageError } from '../io.ts'
import { findMistakes } from './check-edit.ts'
import { runChild, TOOK_TOO_LONG } from './run-child.ts'
import type { EditAnswer } from './template-editor.ts'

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
async function runInChild(path: string, template: Template, { err, signal }: Io): Promise<EditAnswer> {
  const options = { url: pathToFileURL(path).href, loader: loadersOf(path)[0], signal, onStdout: err, onStderr: err }
  const { answer, code, exitedAt, hasTimedOut } = await runChild('template-editor', { template }, options)
  if (hasTimedOut) return { error: `It ${TOOK_TOO_LONG}` }
  return answer ?? { error: `It ended with exit code ${code} before the edit had finished${exitedAt}` }
}
