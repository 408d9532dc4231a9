import { useSignal } from '@preact/signals'
import type { ComponentChildren } from 'preact'
import { useContext } from 'preact/hooks'
import { pluralize } from '../../../base/words.ts'
import { backlogText, endText, rateText } from '../../../ops/format-limits.ts'
import type { LimitStatus } from '../../../ops/status/limits.ts'
import type { ApiResponses, MapConsumer, MapHandler, SystemMap } from '../../views/api.ts'
import { pausedText } from '../../views/paused-text.ts'
import { useApi } from '../api-client.ts'
import { eventAddress, Name, NameList, StateLabel, UncheckedNotes, useAbout } from '../parts.tsx'
import { PauseButton } from '../pause-button.tsx'
import { pausesOf, StatusContext } from '../status.ts'
import { Lanes, placeLines } from './lanes.tsx'

type Row = {
  readonly kind: 'source' | 'consumer' | 'handler' | 'other'
  readonly name: string
  /** A handler's consumer. During a move, two consumers have the same handler. */
  readonly owner?: string
  /** The names of the handlers that are collapsed into this row. */
  readonly folded?: readonly string[]
  readonly content: ComponentChildren
}

/**
 * How many healthy handlers the system map shows per consumer before it collapses the rest. If the map has more than
 * `LARGE_MAP` handlers in total, it collapses all healthy ones.
 */
const MAX_QUIET = 6
const LARGE_MAP = 40

/** Shows sources, consumers and handlers, with arrows for configured routes and observed event flows. */
export function MapView({ map }: { readonly map: SystemMap }) {
  const { isDev } = useAbout()
  const pulse = useApi('pulse', { every: isDev ? 2000 : 5000 }).data.value
  const { sources, consumers, others, links, unchecked } = map
  const { status } = useContext(StatusContext)
  const opened = useSignal<readonly string[]>([])
  const mapped = consumers.flatMap(({ handlers }) => handlers)
  const isLarge = mapped.length > LARGE_MAP

  const handlerRows = (consumer: MapConsumer): readonly Row[] => {
    const all = [...consumer.handlers, ...onlyFailing(consumer, mapped, status)]
    const quiet = all.filter((handler) => isQuiet(handler, status)).slice(isLarge ? 0 : MAX_QUIET)
    const rowOf = (handler: MapHandler): Row => ({
      kind: 'handler',
      name: handler.name,
      owner: consumer.name,
      content: <HandlerRow handler={handler} links={links} />,
    })
    if (quiet.length < 2) return all.map(rowOf)

    const isOpen = opened.value.includes(consumer.name)
    const toggle = (): void => {
      opened.value = isOpen ? opened.value.filter((name) => name !== consumer.name) : [...opened.value, consumer.name]
    }
    const content = (
      <button type="button" class="small" aria-expanded={isOpen} onClick={toggle}>
        {pluralize(quiet.length, quiet.length < all.length ? 'more handler' : 'handler')} of {consumer.name}
      </button>
    )

    return [
      ...all.filter((handler) => !quiet.includes(handler)).map(rowOf),
      { kind: 'handler', name: `${consumer.name} …`, folded: isOpen ? [] : quiet.map(({ name }) => name), content },
      ...(isOpen ? quiet.map(rowOf) : []),
    ]
  }

  const rows: readonly Row[] = [
    ...sources.map(
      ({ name, types }): Row => ({
        kind: 'source',
        name,
        content: (
          <>
            <b>{name || 'any source'}</b>{' '}
            <small>
              {isDev ? 'source of' : 'routed:'} {typesText(types)}
            </small>
          </>
        ),
      }),
    ),
    ...consumers.flatMap((consumer): Row[] => [
      { kind: 'consumer', name: consumer.name, content: <ConsumerRow consumer={consumer} pulse={pulse} /> },
      ...handlerRows(consumer),
    ]),
    ...others.map(
      ({ name, detail }): Row => ({
        kind: 'other',
        name,
        content: (
          <>
            <b>{name}</b> <small>gets {detail}</small>
          </>
        ),
      }),
    ),
  ]

  const targetsOf = ({ kind, name, folded: own = [name] }: Row): readonly number[] => {
    const names = links.filter((link) => link.kind === kind && own.includes(link.from)).map(({ to }) => to)
    return rows.flatMap((row, n) =>
      row.kind === 'handler' && (row.folded ?? [row.name]).some((one) => names.includes(one)) ? [n] : [],
    )
  }
  const lines = placeLines(rows.map((row, from) => ({ from, to: targetsOf(row) })).filter(({ to }) => to.length > 0))

  return (
    <>
      <ul class="map">
        {rows.map(({ kind, name, owner = '', content }, n) => (
          <li key={`${kind} ${name} ${owner}`}>
            <Lanes lines={lines} row={n} />
            <div class={kind}>{content}</div>
          </li>
        ))}
      </ul>
      <p class="note">
        {isDev
          ? 'Arrows show where events have gone.'
          : `Arrows show the routes, and where events have gone${map.sampled ? ' in a sample of the ledgers' : ''}.`}
      </p>
      <UncheckedNotes parts={unchecked} />
    </>
  )
}

type Status = ApiResponses['status'] | undefined

const isPaused = (name: string, status: Status): boolean => pausesOf(name, status?.pauses).length > 0

function isQuiet({ name, unrouted }: MapHandler, status: Status): boolean {
  const open = [
    ...(status?.handlers ?? []),
    ...(status?.planned ?? []),
    ...(status?.limits ?? []).filter(({ backlog }) => backlog > 0),
  ]
  return unrouted === undefined && !isPaused(name, status) && !open.some((one) => one.name === name)
}

/**
 * Returns the handlers that still have unfinished events but are missing from the map, such as those of an earlier
 * version of the consumer.
 */
function onlyFailing({ name }: MapConsumer, mapped: readonly MapHandler[], status: Status): readonly MapHandler[] {
  const isOwn = (handler: string): boolean => handler.toLowerCase().startsWith(`${name.toLowerCase()}/`)
  return (status?.handlers ?? [])
    .filter((open) => isOwn(open.name) && !mapped.some((known) => known.name === open.name))
    .map((open) => ({ name: open.name, takes: [], writes: [] }))
}

type ConsumerProps = { readonly consumer: MapConsumer; readonly pulse: ApiResponses['pulse'] | undefined }

function ConsumerRow({ consumer: { name, detail, note }, pulse }: ConsumerProps) {
  const { status } = useContext(StatusContext)
  return (
    <>
      <div class="line">
        <span>
          <b>{name}</b> <small>{detail}</small>{' '}
          {status?.pauses.some((pause) => pause.name === name) && <PauseButton name={name} action="resume" />}
        </span>
        <small>{queueText(pulse, name)}</small>
      </div>
      {note !== undefined && <small>{note}</small>}
    </>
  )
}

const MAX_TYPES = 6

/**
 * Lists a source's event types, or only their number if there are many. Further down the map, each handler lists its
 * own types.
 */
function typesText(types: readonly string[]): string {
  return types.length > MAX_TYPES ? `${types.length} types` : types.join(', ') || 'all types'
}

function queueText(pulse: ApiResponses['pulse'] | undefined, consumer: string): string {
  const queue = pulse?.consumers.find(({ name }) => name === consumer)?.queue
  if (queue === undefined) return ''
  return queue.unread
    ? 'its queue cannot be read'
    : `${queue.visible.toLocaleString('en')} queued, ${queue.inFlight.toLocaleString('en')} in flight`
}

function HandlerRow({
  handler: { name, takes, writes, unrouted },
  links,
}: { readonly handler: MapHandler } & Pick<SystemMap, 'links'>) {
  const { status } = useContext(StatusContext)
  const open = status?.handlers.find((one) => one.name === name)
  // A former name is not on the map, so its pause is resumed here. That of a consumer has its own button.
  const pause =
    status?.pauses.find((one) => one.name === name) ?? status?.pauses.find(({ heirs }) => heirs?.includes(name))
  const events = pause && status?.paused?.byPause[pause.name]
  const from = links
    .filter((link) => link.to === name && link.from !== '')
    .map((link) => link.from)
    .sort()

  return (
    <>
      <div>
        <Name text={name} /> {isPaused(name, status) && <StateLabel name="paused" />}
        {(['retrying', 'waiting', 'dead', 'parked'] as const).map(
          (state) =>
            open !== undefined &&
            open[state] > 0 && (
              <StateLabel key={state} name={state} text={`${open[state].toLocaleString('en')} ${state}`} />
            ),
        )}
        {status?.planned
          ?.filter((waits) => waits.name === name && waits.limit === undefined)
          .map(({ count: events, capped, example, pages = 0 }) => (
            <a key={example} class="state" href={eventAddress(example)}>
              {events === 1
                ? `at work, ${pluralize(pages, 'page')} written`
                : `writing the pages of ${capped ? 'at least ' : ''}${pluralize(events, 'event')}`}
            </a>
          ))}
        {unrouted && <StateLabel name="warning" text={`no route sends ${unrouted.join(', ')}`} />}
        {events !== undefined && events.count > 0 && <StateLabel name="waiting" text={pausedText(events)} />}
        {status && (pause || !isPaused(name, status)) && (
          <PauseButton name={pause?.name ?? name} action={pause ? 'resume' : 'pause'} />
        )}
      </div>
      <small>
        {takes.length > 0 ? (
          <>
            takes <NameList names={takes} />
          </>
        ) : (
          'its types are not known'
        )}
        {from.length > 0 && (
          <>
            {' '}
            · fed by <NameList names={from} />
          </>
        )}
        {writes.length > 0 && (
          <>
            {' '}
            · writes <NameList names={writes} />
          </>
        )}
      </small>
      {status?.limits
        ?.filter((one) => one.name === name)
        .map((line) => (
          <Limit key={JSON.stringify(line.limit)} line={line} now={status.at} />
        ))}
    </>
  )
}

function Limit({ line, now }: { readonly line: LimitStatus; readonly now: number }) {
  const { name, limit, backlog, stopped, tooLate } = line
  return (
    <div class="limit">
      <small>
        rate limit{limit.name !== name && ` ${limit.name}`}: {rateText(limit)}
      </small>{' '}
      {backlog > 0 && (
        <StateLabel
          name={stopped === 'late' ? 'bad' : 'waiting'}
          text={`backlog ${backlogText(line)}, ends ${endText(line, now)}`}
        />
      )}
      {tooLate !== undefined && (
        <StateLabel name="bad" text={`at least ${tooLate.toLocaleString('en')} will be given up`} />
      )}
    </div>
  )
}
