/* The child program that applies the file of `--edit` to a template. */
import type { Template } from '../../template/cloudformation.ts'

export type EditRequest = { readonly template: Template }
export type EditAnswer = { readonly json: string } | { readonly error: string; readonly stack?: string }

/** How long to wait for work that the edit has started, but not awaited. */
const LEFT_WORK_MS = 2000
const LEFT_WORK = 'warning: The edit has left work running, whose changes are not in the template. Await each promise.'

export async function run(
  { template }: EditRequest,
  importFile: () => Promise<{ readonly default?: unknown }>,
): Promise<EditAnswer> {
  try {
    const { default: exported } = await importFile()
    await applyEdit(Object(exported).default ?? exported, template)
    if (await hasWorkLeft()) process.stderr.write(`${LEFT_WORK}\n`)
    return { json: JSON.stringify(template, reveal) }
  } catch (error) {
    const { message, stack } = Object(error)
    // Node tells the line of a module's syntax error only if nothing catches it.
    if (error instanceof SyntaxError && /^ +at .*node:internal/.test(stack.split('\n')[1])) throw error
    return { error: String(message ?? error), stack }
  }
}

async function applyEdit(edit: unknown, template: Template): Promise<void> {
  if (typeof edit !== 'function')
    throw new Error('Its default export must be a function: export default function (template, propertiesOf) { … }')

  const result: Partial<Template> | undefined = await edit(template, (type: string) => propertiesOf(template, type))
  if (result !== template && (result?.Resources || result?.Parameters || result?.Outputs))
    throw new Error('It returned a copy. Change the template in place, and return nothing')
}

function propertiesOf(template: Template, type: string): object[] {
  const all: { readonly Type: string; Properties?: object }[] = Object.values(template.Resources)
  const found = all.filter(({ Type }) => Type === type).map((resource) => (resource.Properties ??= {}))
  if (found.length === 0) {
    const types = [...new Set(all.map(({ Type }) => Type))].sort()
    throw new Error(`The template has no ${type}. Its types are ${types.join(', ')}`)
  }

  return new Proxy(found, {
    set(list, key, value) {
      if (key === 'length' || Number(key) >= 0) return Reflect.set(list, key, value)
      throw new Error(`propertiesOf returns a list. Set ${String(key)} on each of its elements`)
    },
  })
}

function hasWorkLeft(): Promise<boolean> {
  return new Promise((resolve) => {
    process.once('beforeExit', () => resolve(false))
    AbortSignal.timeout(LEFT_WORK_MS).addEventListener('abort', () => resolve(true))
  })
}

/** JSON would silently drop or empty these values. As text, the parent finds them. */
function reveal(_name: string, value: unknown): unknown {
  if (value === undefined || Number.isNaN(value)) return String(value)
  const kind = Object.prototype.toString.call(value)
  if (Array.isArray(value) && Object.keys(value).length > value.length) return `${kind} with a property`
  return / (String|Number|Boolean|Null|Array|Object)]/.test(kind) ? value : kind
}
