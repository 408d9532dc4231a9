import type { ConsumerOutline, DeclaredTimeLimit } from '../../deployment/declaration.ts'
import type { OwnParts } from '../../deployment/gaps.ts'
import { usageError } from '../io.ts'

/** What a file says about a consumer. */
export type DeclaredConsumer = OwnParts & {
  readonly outline: ConsumerOutline
  readonly timeLimit: DeclaredTimeLimit | undefined
}

/** One consumer of a template. `id` stands in its logical ids where the built template has `Consumer`. */
export type TemplateConsumer = DeclaredConsumer & { readonly id: string; readonly archive: string }

/** The id of the only consumer in the built template. */
export const BUILT_ID = 'Consumer'
/** Where that id stands in a logical id, and in the title of a graph. */
const BUILT_IDS = /\b(Outbox)?Consumer(?=[A-Z]\w*[0-9A-F]{8}\b|: )/g

/**
 * Names the consumers' resources after them, so that the order of the files does not matter. `keep`: the consumer that
 * keeps the ids of the built template, and with them its deployed queue and ledger.
 */
export function nameConsumers(declared: readonly DeclaredConsumer[], keep: string | undefined): TemplateConsumer[] {
  const names = declared.map(({ outline }) => outline.name)
  if (keep !== undefined && !names.includes(keep))
    throw usageError(`--keep must be the name of a consumer in your files: ${names.join(', ') || 'name them first'}.`)
  const consumers = declared.map((one) => {
    const { name } = one.outline
    const id = name === keep ? BUILT_ID : name.replace(/(?:^|[._-]+)(.?)/g, (_, first: string) => first.toUpperCase())
    return { ...one, id, archive: /^(relay|sweeper|verifier)$/i.test(name) ? `${name}.consumer.zip` : `${name}.zip` }
  })
  for (const same of Map.groupBy(consumers, ({ id }) => id.toLowerCase()).values()) {
    if (same.length === 1) continue
    const both = same.map(({ outline }) => outline.name).join(' and ')
    throw usageError(`The consumers ${both} would share their resources. Their names must differ in a letter or digit.`)
  }
  return consumers
}

/** The key of a consumer's output, for that of the built template. The outbox has `WriterPolicy` and `OperatorPolicy`. */
export function outputKey({ id }: Pick<TemplateConsumer, 'id'>, builtKey: string): string {
  const key = builtKey.replace(BUILT_ID, id)
  return /^(Writer|Operator)Policy$/.test(key) ? id + builtKey : key
}

/** Whether a part of the built template belongs to its consumer, or refers to it. */
export function isAboutConsumer(part: unknown): boolean {
  return JSON.stringify(part).search(BUILT_IDS) >= 0
}

/** That part for another consumer. */
export function copyFor<Part>({ id, archive }: TemplateConsumer, part: Part): Part {
  const text = JSON.stringify(part)
    .replace(BUILT_IDS, (_, outbox = '') => `${outbox}${id}`)
    .replace('"consumer.zip"', `"${archive}"`)
    .replaceAll(`/Outbox.${BUILT_ID}`, `/Outbox.${id}`)
  return JSON.parse(text)
}

/** Repeats those elements of a list that are about the consumer, for each of `consumers`. */
export function repeatIn<Part>(parts: readonly Part[], consumers: readonly TemplateConsumer[]): Part[] {
  return parts.flatMap((part) => (isAboutConsumer(part) ? consumers.map((one) => copyFor(one, part)) : [part]))
}
