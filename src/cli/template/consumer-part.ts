import type { ConsumerOutline, DeclaredTimeLimit } from '../../deployment/declaration.ts'
import type { OwnParts } from '../../deployment/gaps.ts'
import { usageError } from '../io.ts'

/** A consumer's configuration, as read from the user's module. */
export type DeclaredConsumer = OwnParts & {
  readonly outline: ConsumerOutline
  readonly timeLimit: DeclaredTimeLimit | undefined
}

/**
 * One of the user's consumers in the generated CloudFormation template. Its resources are copied from a prebuilt
 * template, and `id` replaces the word `Consumer` in their logical ids.
 */
export type TemplateConsumer = DeclaredConsumer & { readonly id: string; readonly archive: string }

/**
 * The construct id of the sample consumer in the prebuilt CloudFormation template that this package ships. That
 * consumer's resources are copied for each of the user's consumers.
 */
export const SAMPLE_CONSUMER_ID = 'Consumer'
/** Matches `SAMPLE_CONSUMER_ID` in logical ids and in the titles of dashboard graphs. */
const BUILT_IDS = /\b(Outbox)?Consumer(?=[A-Z]\w*[0-9A-F]{8}\b|: )/g

/**
 * Gives each consumer a zip file name, and an `id` for its CloudFormation logical ids: `send-mail` becomes `SendMail`.
 *
 * The consumer named by `--keep` gets the id `Consumer` instead. That is the id in the default template, which
 * `template` writes when it is given no files. So in a stack deployed from the default template, this consumer takes
 * over the existing queue and ledger table.
 */
export function nameConsumers(declared: readonly DeclaredConsumer[], keep: string | undefined): TemplateConsumer[] {
  const names = declared.map(({ outline }) => outline.name)
  if (keep !== undefined && !names.includes(keep))
    throw usageError(`--keep must be the name of a consumer in your files: ${names.join(', ') || 'name them first'}.`)

  const consumers = declared.map((one) => {
    const { name } = one.outline
    const id =
      name === keep ? SAMPLE_CONSUMER_ID : name.replace(/(?:^|[._-]+)(.?)/g, (_, first: string) => first.toUpperCase())
    return { ...one, id, archive: /^(relay|sweeper|verifier)$/i.test(name) ? `${name}.consumer.zip` : `${name}.zip` }
  })

  for (const same of Map.groupBy(consumers, ({ id }) => id.toLowerCase()).values()) {
    if (same.length === 1) continue
    if (new Set(same.map(({ outline }) => outline.name)).size === 1)
      throw usageError(
        `Two consumers are named ${same[0]?.outline.name}, but a template cannot share a ledger between them. If they are unrelated, rename the one that is not deployed yet. To move a handler, see "Split a handler's events by time" in docs/reference/deployment.md.`,
      )
    const both = same.map(({ outline }) => outline.name).join(' and ')
    throw usageError(
      `The consumers ${both} would share their resources. Their names must differ in a letter or digit. Rename the one that is not deployed yet.`,
    )
  }

  return consumers
}

/**
 * Returns a consumer's CloudFormation output key: for the consumer `shipping`, `ConsumerQueue` becomes `ShippingQueue`.
 *
 * The outbox already has the outputs `WriterPolicy` and `OperatorPolicy`. To avoid a collision, the policy of a
 * consumer named `writer` or `operator` gets the key `WriterConsumerPolicy` or `OperatorConsumerPolicy`.
 */
export function outputKey({ id }: Pick<TemplateConsumer, 'id'>, builtKey: string): string {
  const key = builtKey.replace(SAMPLE_CONSUMER_ID, id)
  return /^(Writer|Operator)Policy$/.test(key) ? id + builtKey : key
}

/**
 * Returns true if a fragment of the prebuilt CloudFormation template mentions that template's sample consumer, in a
 * logical id or a dashboard title. Such a fragment has to be copied for each of the user's consumers.
 */
export function isAboutConsumer(part: unknown): boolean {
  return JSON.stringify(part).search(BUILT_IDS) >= 0
}

/** Copies a fragment of the prebuilt template, substituting this consumer's id and zip file name. */
export function copyForConsumer<Part>({ id, archive }: TemplateConsumer, part: Part): Part {
  const text = JSON.stringify(part)
    .replace(BUILT_IDS, (_, outbox = '') => `${outbox}${id}`)
    .replace('"consumer.zip"', `"${archive}"`)
    .replaceAll(`/Outbox.${SAMPLE_CONSUMER_ID}`, `/Outbox.${id}`)
  return JSON.parse(text)
}

/**
 * Expands a list from the prebuilt template, such as the resources of an IAM statement. Each element that refers to the
 * template's sample consumer is replaced with one copy for each of `consumers`.
 */
export function repeatPerConsumer<Part>(parts: readonly Part[], consumers: readonly TemplateConsumer[]): Part[] {
  return parts.flatMap((part) => (isAboutConsumer(part) ? consumers.map((one) => copyForConsumer(one, part)) : [part]))
}
