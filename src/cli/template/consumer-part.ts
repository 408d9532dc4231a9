import type { ConsumerOutline, DeclaredTimeLimit } from '../../deployment/declaration.ts'
import type { OwnParts } from '../../deployment/gaps.ts'
import { usageError } from '../io.ts'

/** A consumer's configuration, as read from the user's module. */
export type DeclaredConsumer = OwnParts & {
  readonly outline: ConsumerOutline
  readonly timeLimit: DeclaredTimeLimit | undefined
}

/** A consumer in the generated template. `id` replaces `Consumer` in the logical ids of the prebuilt template. */
export type TemplateConsumer = DeclaredConsumer & { readonly id: string; readonly archive: string }

/** The id of the only consumer in the built template. */
export const BUILT_ID = 'Consumer'
/** Matches `BUILT_ID` in logical ids and in the titles of dashboard graphs. */
const BUILT_IDS = /\b(Outbox)?Consumer(?=[A-Z]\w*[0-9A-F]{8}\b|: )/g

/**
 * Derives each consumer's logical ids from its name, so that they do not depend on the order of the files. The consumer
 * named `keep` retains the prebuilt template's ids, and so keeps its deployed queue and ledger.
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

/**
 * Converts an output key of the prebuilt template into the key for this consumer. Avoids `WriterPolicy` and
 * `OperatorPolicy`, which are outputs of the outbox.
 */
export function outputKey({ id }: Pick<TemplateConsumer, 'id'>, builtKey: string): string {
  const key = builtKey.replace(BUILT_ID, id)
  return /^(Writer|Operator)Policy$/.test(key) ? id + builtKey : key
}

/** Whether a part of the built template belongs to its consumer, or refers to it. */
export function isAboutConsumer(part: unknown): boolean {
  return JSON.stringify(part).search(BUILT_IDS) >= 0
}

/** Copies a fragment of the prebuilt template, substituting this consumer's id and zip file name. */
export function copyFor<Part>({ id, archive }: TemplateConsumer, part: Part): Part {
  const text = JSON.stringify(part)
    .replace(BUILT_IDS, (_, outbox = '') => `${outbox}${id}`)
    .replace('"consumer.zip"', `"${archive}"`)
    .replaceAll(`/Outbox.${BUILT_ID}`, `/Outbox.${id}`)
  return JSON.parse(text)
}

/** Replaces each element that refers to the prebuilt template's consumer with one copy for each of `consumers`. */
export function repeatIn<Part>(parts: readonly Part[], consumers: readonly TemplateConsumer[]): Part[] {
  return parts.flatMap((part) => (isAboutConsumer(part) ? consumers.map((one) => copyFor(one, part)) : [part]))
}
