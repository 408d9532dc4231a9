import type { ComponentChildren } from 'preact'
import { useContext } from 'preact/hooks'
import type { Answers, MapHandler, SystemMap } from '../../api.ts'
import { State, Unchecked, useAbout } from '../parts.tsx'
import { useAnswer } from '../server.ts'
import { StatusContext } from '../status.ts'
import { Lanes, placeLines } from './lanes.tsx'

type Row = {
  readonly kind: 'source' | 'consumer' | 'handler' | 'other'
  readonly name: string
  readonly content: ComponentChildren
}

/** Shows sources, consumers and handlers, with an arrow wherever events have gone. */
export function MapView({ map }: { readonly map: SystemMap }) {
  const { isDev } = useAbout()
  const pulse = useAnswer('pulse', { every: isDev ? 2000 : 5000 }).data.value
  const { sources, consumers, others, links, sampled, unchecked } = map
  const rows: readonly Row[] = [
    ...sources.map(
      ({ name, types }): Row => ({
        kind: 'source',
        name,
        content: (
          <>
            <b>{name}</b> <small>source of {types.join(', ')}</small>
          </>
        ),
      }),
    ),
    ...consumers.flatMap(({ name, detail, handlers }): Row[] => [
      {
        kind: 'consumer',
        name,
        content: (
          <div class="line">
            <span>
              <b>{name}</b> <small>{detail}</small>
            </span>
            <small>{queueText(pulse, name)}</small>
          </div>
        ),
      },
      ...handlers.map(
        (handler): Row => ({
          kind: 'handler',
          name: handler.name,
          content: <HandlerRow handler={handler} links={links} />,
        }),
      ),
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
  const targetsOf = ({ kind, name }: Row): readonly number[] => {
    const names = links.filter((link) => link.kind === kind && link.from === name).map(({ to }) => to)
    return rows.flatMap((row, n) => (row.kind === 'handler' && names.includes(row.name) ? [n] : []))
  }
  const lines = placeLines(rows.map((row, from) => ({ from, to: targetsOf(row) })).filter(({ to }) => to.length > 0))
  return (
    <>
      <ul class="map">
        {rows.map(({ kind, name, content }, n) => (
          <li key={`${kind} ${name}`}>
            <Lanes lines={lines} row={n} />
            <div class={kind}>{content}</div>
          </li>
        ))}
      </ul>
      <p class="note">
        Arrows show where events have gone.{sampled && ' They come from a sample, so a rare handler may be missing.'}
      </p>
      <Unchecked parts={unchecked} />
    </>
  )
}

function queueText(pulse: Answers['pulse'] | undefined, consumer: string): string {
  const queue = pulse?.consumers.find(({ name }) => name === consumer)?.queue
  if (queue === undefined) return ''
  return queue.unread ? 'its queue cannot be read' : `${queue.visible} queued, ${queue.inFlight} in flight`
}

function HandlerRow({
  handler: { name, takes, writes },
  links,
}: { readonly handler: MapHandler } & Pick<SystemMap, 'links'>) {
  const { status } = useContext(StatusContext)
  const open = status?.handlers.find((one) => one.name === name)
  const from = links
    .filter(({ to }) => to === name)
    .map((link) => link.from)
    .sort()
  return (
    <>
      <div>
        {name} {status?.pauses.some((pause) => `${name}/`.startsWith(`${pause.name}/`)) && <State name="paused" />}
        {(['retrying', 'waiting', 'dead', 'parked'] as const).map(
          (state) =>
            open !== undefined &&
            open[state] > 0 && <State key={state} name={state} text={`${open[state]} ${state}`} />,
        )}
      </div>
      <small>
        {takes.length > 0 && `takes ${takes.join(', ')}`}
        {from.length > 0 && ` · fed by ${from.join(', ')}`}
        {writes.length > 0 && ` · writes ${writes.join(', ')}`}
      </small>
    </>
  )
}
