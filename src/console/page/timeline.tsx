import { count } from '../../ops/words.ts'
import type { EventStory, HandlerStory, Step } from '../views/api.ts'
import { Act, EventLink, nameOf, State, Time, useAbout } from './parts.tsx'
import { Resolve } from './resolve.tsx'
import { act } from './server.ts'

/** A long chain would leave no room for its text. */
const MAX_INDENT = 4

/** Shows each event of a chain below its cause, with its handlers and their attempts. */
export function Timeline({ events, current }: { readonly events: readonly EventStory[]; readonly current: string }) {
  const top = Math.min(...events.map(({ depth }) => depth))
  return (
    <ol class="timeline">
      {events.map((event) => {
        const { id, type, depth, state, stateName, writtenBy, source, created, steps, handlers } = event
        return (
          <li key={id} class={stateName} style={{ '--indent': Math.min(depth - top, MAX_INDENT) }}>
            <div class="line">
              <h3>
                {id === current ? (type ?? id) : <EventLink id={id} type={type} />} <small>{nameOf(event)}</small>
              </h3>
              <small>
                {(writtenBy ?? source) && `from ${writtenBy ?? source}`} <Time at={created} />
              </small>
            </div>
            {handlers.every((one) => one.stateName === 'not started') && stateName !== 'not started' && (
              <p>
                <State name={stateName} />{' '}
                {stateName === 'unhandled' ? 'No handler takes this type.' : 'No handler has run yet.'}
              </p>
            )}
            <Steps steps={steps} />
            {(state === 'dead' || steps.some((step) => step.state === 'dead')) && <Resolve select={{ ids: [id] }} />}
            {handlers.map((handler) => (
              <Handling key={handler.name} id={id} handler={handler} />
            ))}
          </li>
        )
      })}
    </ol>
  )
}

function Handling({ id, handler }: { readonly id: string; readonly handler: HandlerStory }) {
  const { isDev } = useAbout()
  const { name, state, stateName, text, nextAt, turn, cursor, steps } = handler
  return (
    <div class="handling">
      <div class="line">
        <span>
          {name} <State name={stateName} text={text} /> <Time at={nextAt} />
        </span>
        {isDev && nextAt !== undefined && !turn && <Act run={() => act('retry', { id })}>Try now</Act>}
      </div>
      {cursor !== undefined && (
        <p>
          Its next page begins at <code>{cursor}</code>
        </p>
      )}
      <Steps steps={steps} />
      {state === 'dead' && <Resolve select={{ ids: [id], handler: name }} />}
    </div>
  )
}

/** Only the last step shows its stack at once. */
function Steps({ steps }: { readonly steps: readonly Step[] }) {
  if (steps.length === 0) return null
  return (
    <ol class="steps">
      {steps.map(({ at, ms, text, failure, stack = [], output, committed }, n) => (
        <li key={`${at} ${n}`}>
          <small>
            <Time at={at} /> · {text}
            {ms !== undefined && ` · ${ms} ms`}
          </small>
          {failure !== undefined && <p class="failure">{failure}</p>}
          {stack.length > 0 && (
            <details open={n === steps.length - 1}>
              <summary>Stack</summary>
              <pre>{stack.join('\n')}</pre>
            </details>
          )}
          {output && (
            <details>
              <summary>Output</summary>
              <pre>{output}</pre>
            </details>
          )}
          {committed && (
            <details>
              <summary>
                Committed {count(committed.items.length, 'item')} and {count(committed.events.length, 'event')}
              </summary>
              <pre>{JSON.stringify(committed, undefined, 2)}</pre>
            </details>
          )}
        </li>
      ))}
    </ol>
  )
}
