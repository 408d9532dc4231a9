import { useRef } from 'preact/hooks'
import { pluralize } from '../../base/words.ts'
import { commandLine } from '../../ops/command-line.ts'
import { countsText } from '../../ops/format.ts'
import type { EffectTotals } from '../../ops/show/totals.ts'
import { byAttention, needsAttention } from '../views/fold.ts'
import { useApi } from './api-client.ts'
import { TruncatedList } from './collapsible.tsx'
import { Command, ErrorAlert, Name, StateLabel, UncheckedNotes, useAbout } from './parts.tsx'

/** Above this number of follow-up events, the totals are polled less often. */
const MANY = 1000

/**
 * Shows the progress of an event's follow-up events. Counting them takes about three DynamoDB requests per 100 events,
 * so it polls only on the local `dev` server. For a deployed system, it recounts when the user clicks Refresh, which
 * increments `refreshes`.
 */
export function FanOut({ id, refreshes }: { readonly id: string; readonly refreshes: number }) {
  const { isDev } = useAbout()
  const effects = useRef(0)
  const pollMs = effects.current > MANY ? 15_000 : 3000
  const { data, error } = useApi('totals', {
    query: { id, refreshes: String(refreshes) },
    every: isDev ? pollMs : undefined,
  })

  const { totals, unchecked } = data.value ?? {}
  effects.current = totals?.effects ?? 0
  if (data.value !== undefined && (totals ?? unchecked ?? error.value) === undefined) return null

  return (
    <section class="fan-out">
      <h2>{totals === undefined ? 'Effects' : headline(totals)}</h2>
      <ErrorAlert text={error.value} />
      {(data.value ?? error.value) === undefined && <p class="note">Counting …</p>}
      {totals && <Totals id={id} totals={totals} />}
      <UncheckedNotes parts={unchecked} />
    </section>
  )
}

function headline({ effects, unfinished, writing, more }: EffectTotals): string {
  const amount = pluralize(effects, 'effect')
  const open = unfinished > 0 ? `, ${unfinished.toLocaleString('en')} not finished` : ''
  return (more ? `The first ${amount}` : `${amount} ${writing ? 'so far' : 'in all'}`) + open
}

function Totals({ id, totals }: { readonly id: string; readonly totals: EffectTotals }) {
  const { handlers, outbox, unfinished, dead, writing, more } = totals
  const { relayed: _, ...unsent } = outbox

  return (
    <>
      <TruncatedList
        items={Object.entries(handlers)}
        noun="handlers"
        most={4}
        isUrgent={([, states]) => Object.keys(states).some(needsAttention)}
      >
        {(shown) => shown.map(([name, states]) => <Bar key={name} name={name} states={states} />)}
      </TruncatedList>
      {Object.keys(unsent).length > 0 && <p>In the outbox table: {countsText(unsent)}.</p>}
      {more && <p>Counting stopped here. There are more, and their states are not known.</p>}
      {(unfinished > dead || writing || more) && (
        <>
          <p class="note">
            This command discards all unfinished effects. It is a dry run until you add <code class="flag">--yes</code>.
          </p>
          <Command args={commandLine('discard', [id], { related: true, reason: 'sent by mistake' })} />
        </>
      )}
    </>
  )
}

function Bar({ name, states }: { readonly name: string; readonly states: Readonly<Record<string, number>> }) {
  const parts = Object.entries(states).sort(([a], [b]) => byAttention(b, a) || b.localeCompare(a))
  return (
    <div>
      <div class="line">
        <Name text={name} />
        <span>
          {parts.map(([state, events]) => (
            <StateLabel key={state} name={state} text={countsText({ [state]: events })} />
          ))}
        </span>
      </div>
      <div class="bar" aria-hidden="true">
        {parts.map(([state, events]) => (
          <span key={state} class={state} style={{ flexGrow: events }} />
        ))}
      </div>
    </div>
  )
}
