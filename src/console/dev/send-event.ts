import type { Clock } from '../../base/clock.ts'
import { isOutboxError, OutboxError } from '../../base/errors.ts'
import { omitUndefined } from '../../base/members.ts'
import type { NewEvent } from '../../event/event.ts'
import { asChecked } from '../../event/schema/check-data.ts'
import type { DefinedEvent, DefinitionRequest } from '../../handler/define/definitions.ts'
import type { Outbox } from '../../outbox/create-outbox.ts'
import type { CommitResult } from '../../transaction/commit.ts'
import type { FormPreview, SendRequest } from '../views/api.ts'
import { loadProblem } from '../views/dev-problems.ts'
import type { DevConsumer } from './dev-consumer.ts'

/*
 * What does the form send? What the app would send with the definitions that the handlers have for the type.
 *
 *   source, group   the typed value, or else that of a definition, or else the one that the form has filled in
 *   data            what a write stores: with the schema's defaults, and without what it strips. If the handlers'
 *                   schemas disagree about that, the typed data, so that each one finds what it needs
 *
 * It is refused if a handler's schema refuses the data, or if the definition gives no group although it should.
 */

type Dependencies = {
  readonly outbox: Outbox
  readonly consumers: readonly Pick<DevConsumer, 'describe' | 'defines' | 'define'>[]
  readonly clock: Clock
}

const LOAD_MS = 5000
const POLL_MS = 50

const SKIP = 'To try a consumer with such data, check "Skip the schema".'
const NO_GROUP = "The definition's group function gives no group for this data. Fix the data, or type a group."
const USED_KEY = 'Not sent: an event with this key exists. Type another key, or none.'

const refuse = (message: string): OutboxError => new OutboxError('INVALID_USE', message)

/** Says which source and group the definitions give to an event. */
export async function previewEvent(dependencies: Dependencies, request: DefinitionRequest): Promise<FormPreview> {
  return previewOf(await applyAll(dependencies, request))
}

/** Throws `INVALID_USE` with a message for the form, if the event is refused. */
export async function sendEvent(dependencies: Dependencies, request: SendRequest): Promise<CommitResult & FormPreview> {
  const { filled, skipSchema, ...typed } = request
  const defined = await applyAll(dependencies, { type: typed.type, data: typed.data })
  const preview = previewOf(defined)

  const refusal = defined.find((one) => one.refusal !== undefined)?.refusal
  if (refusal !== undefined && !skipSchema) throw refuse(`Not sent. ${refusal} ${SKIP}`)
  const group = typed.group ?? (preview.hasGroup ? preview.group : filled?.group)
  if (preview.hasGroup && group === undefined) throw refuse(`Not sent. ${NO_GROUP}`)
  const source = typed.source ?? preview.source ?? filled?.source
  if (source === undefined) throw refuse('Not sent. Type a source, such as the name of your app.')

  const stored = skipSchema ? undefined : agreedData(defined)
  const names = { source, ...omitUndefined({ group }) }
  const event = { ...typed, ...names, ...(stored && asChecked(stored)) }
  return { ...preview, ...(await write(dependencies.outbox, event)), ...names }
}

/** Schemas agree if they keep the same values, and add defaults in the same places. A generated one differs each time. */
function agreedData(defined: readonly DefinedEvent[]): DefinedEvent['stored'] {
  const placesIn = (text: string): unknown => JSON.parse(text, (_, value) => (typeof value === 'object' ? value : 0))
  const results = defined.map(({ stored }) => stored && JSON.stringify([stored.keptText, placesIn(stored.storedText)]))
  return new Set(results).size === 1 ? defined[0]?.stored : undefined
}

async function write(outbox: Outbox, event: NewEvent): Promise<CommitResult> {
  try {
    return await outbox.transact({ events: [event] })
  } catch (error) {
    // The library's messages speak of a call with a list of events.
    if (isOutboxError(error, 'EVENT_CONFLICT') && event.sequence === undefined) throw refuse(USED_KEY)
    if (!isOutboxError(error, 'INVALID_EVENT')) throw error
    throw refuse(error.message.replace(/^events\[0\]\./, 'The ').replace(/^events\[0\]/, 'The event'))
  }
}

async function applyAll({ consumers, clock }: Dependencies, request: DefinitionRequest): Promise<DefinedEvent[]> {
  // The code that is loading may bring a definition.
  const deadline = clock.now() + LOAD_MS
  while (consumers.some(({ describe }) => describe().loading) && clock.now() < deadline) await clock.sleep(POLL_MS)

  const defining = consumers.filter(({ defines }) => defines(request.type))
  const problem = defining
    .map(({ describe }) => loadProblem(describe(), clock.now()))
    .find((one) => one?.mood === 'bad')
  if (problem !== undefined) throw refuse(`This type's definition cannot be used, because ${problem.text}`)
  return (await Promise.all(defining.map(({ define }) => define(request)))).flat()
}

function previewOf(defined: readonly DefinedEvent[]): FormPreview {
  const first = (name: 'source' | 'group'): string | undefined => defined.find((one) => one[name])?.[name]
  return {
    isDefined: defined.length > 0,
    hasGroup: defined.some(({ hasGroup }) => hasGroup),
    ...omitUndefined({ source: first('source'), group: first('group') }),
  }
}
