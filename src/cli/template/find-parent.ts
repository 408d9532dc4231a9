import { readdir, readFile, stat } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'

const TEMPLATE_FILE = /\.(ya?ml|json|template)$/
/** CloudFormation accepts no larger template. */
const MAX_TEMPLATE_BYTES = 1024 * 1024
/** A `#` in a string starts no comment. In minified JSON, it would hide the rest of the file. */
const STRING_OR_COMMENT = /("(?:[^"\\\n]|\\.)*")|(?:^|\s)#.*/g
/** The template of an `AWS::CloudFormation::Stack` or an `AWS::Serverless::Application`, in YAML or JSON. */
const NESTED_PATH = /\b(?:TemplateURL|Location)["']?\s*:\s*["']?([^"'\r\n,}]+)/g
/** A value for `CodeBucket`, but not the declaration of a parameter, resource or output with that name. */
const PASSED_BUCKET = /\bCodeBucket["']?\s*:(?![\s{"']*(?:Type|Default|Description|Properties|Value)["']?\s*:)/
/** A macro such as `AWS::Include` can add a bucket, unless it stands for an API's definition. */
const MACRO = /(?:Fn::|!)Transform\b(?<!\bDefinitionBody["']?\s*:[\s{"']*(?:Fn::|!)Transform)/

/**
 * Finds a SAM template that nests the file `path` and passes no `CodeBucket`, which means that SAM must upload the code.
 * Finds none if any parent may pass a bucket, because the upload would override it.
 * Looks in the current folder, in the file's folder, and in the one above that. Skips what it cannot read.
 */
export async function findParent(path: string): Promise<string | undefined> {
  let parent: string | undefined
  for (const folder of new Set(['.', dirname(path), join(dirname(path), '..')])) {
    const names = await readdir(folder).catch(() => [])
    for (const file of names.filter((name) => TEMPLATE_FILE.test(name)).map((name) => join(folder, name))) {
      const text = await readIfParent(file, path).catch(() => undefined)
      if (text === undefined) continue
      if (PASSED_BUCKET.test(text) || MACRO.test(text)) return undefined
      parent ??= file
    }
  }
  return parent
}

/** Returns the text of `file` without comments, if it nests `path`. */
async function readIfParent(file: string, path: string): Promise<string | undefined> {
  const found = await stat(file)
  if (!found.isFile() || found.size > MAX_TEMPLATE_BYTES) return undefined
  const text = (await readFile(file, 'utf8')).replace(STRING_OR_COMMENT, '$1')
  const nested = Array.from(text.matchAll(NESTED_PATH), ([, written = '']) => resolve(dirname(file), written.trim()))
  return nested.includes(resolve(path)) ? text : undefined
}
