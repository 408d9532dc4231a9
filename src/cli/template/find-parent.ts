import { readdir, stat } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { readUserFile } from '../../console/loader/user-file.ts'

const TEMPLATE_FILE = /\.(ya?ml|json|template)$/
/** CloudFormation accepts no larger template. */
const MAX_TEMPLATE_BYTES = 1024 * 1024
/** A `#` in a string starts no comment. In minified JSON, it would hide the rest of the file. */
const STRING_OR_COMMENT = /("(?:[^"\\\n]|\\.)*")|(?:^|\s)#.*/g
/** The template of an `AWS::CloudFormation::Stack` or an `AWS::Serverless::Application`, or an asset, in YAML or JSON. */
const LOCAL_PATH = /\b(TemplateURL|Location|aws:asset:path)["']?\s*:\s*["']?([^"'\r\n,}]+)/g

type Parent = {
  readonly file: string
  /**
   * Whether the parent declares the nested template as an asset, and so asks SAM to upload its code. A missing
   * `CodeBucket` does not prove that, because a macro or a script can supply one.
   */
  readonly uploads: boolean
  readonly warning?: string
}

/**
 * Finds a template that nests the file `path`. Prefers one that asks SAM for the upload, and then one that seems to need it.
 * Looks in the current folder, in the file's folder, and in the one above that. Leaves out what it cannot read.
 */
export async function findParent(path: string): Promise<Parent | undefined> {
  let withoutCode: Parent | undefined
  for (const folder of new Set(['.', dirname(path), join(dirname(path), '..')])) {
    const names = await readdir(folder).catch(() => [])
    for (const file of names.filter((name) => TEMPLATE_FILE.test(name)).map((name) => join(folder, name))) {
      const parent = await readParent(file, path).catch(() => undefined)
      if (parent?.uploads) return parent
      if (withoutCode?.warning === undefined) withoutCode = parent ?? withoutCode
    }
  }
  return withoutCode
}

async function readParent(file: string, path: string): Promise<Parent | undefined> {
  const found = await stat(file)
  if (!found.isFile() || found.size > MAX_TEMPLATE_BYTES) return undefined

  const text = readUserFile(file, []).text.replace(STRING_OR_COMMENT, '$1')
  const paths = Array.from(text.matchAll(LOCAL_PATH), ([, key, value = '']) => ({ key, value: value.trim() }))
  const mentions = paths.filter(({ value }) => resolve(dirname(file), value) === resolve(path))
  // The output of `sam package` keeps the asset's path, but nests a URL.
  const nested = mentions.find(({ key }) => key !== 'aws:asset:path')
  if (nested === undefined) return undefined

  if (mentions.some(({ key }) => key === 'aws:asset:path')) return { file, uploads: true }
  if (/\bCodeBucket\b/.test(text)) return { file, uploads: false }
  const metadata = JSON.stringify({ 'aws:asset:path': nested.value, 'aws:asset:property': nested.key })
  const warning = `${file} passes no CodeBucket. Unless a script or macro supplies it, SAM must upload the outbox's code. For that, give the nested stack this Metadata, and run this command again: ${metadata}`
  return { file, uploads: false, warning }
}
