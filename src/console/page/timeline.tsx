import { pluralize } from '../../base/words.ts'
import type { Step, TimelineEvent, TimelineHandler } from '../views/api.ts'
import { commitText } from '../views/commit-outcomes.ts'
import { type FoldedStep, foldLines, foldSteps, needsAttention } from '../views/fold.ts'
import { AbsentRetries } from './absent-retries.tsx'
import { postAction } from './api-client.ts'
import { Collapsible, Lines, TruncatedList } from './collapsible.tsx'
import { NextRun } from './next-run.tsx'
import { ActionButton, EventLink, Name, nameOf, Sentence, StateLabel, Time, useAbout } from './parts.tsx'
import { ResolveButtons } from './resolve-buttons.tsx'
import { useAbsent } from './status.ts'

/** Caps the indentation, so that deeply nested events still have room for their text. */
const MAX_INDENT = 4
const MAX_STEPS = 5

/**
 * Renders related events as a tree. Each follow-up event is indented below the event that caused it, and lists its
 * handlers and their attempts.
 */
export function Timeline({ events, current }: { readonly events: readonly TimelineEvent[]; readonly current: string }) {
  const top = Math.min(...events.map(({ depth }) => depth))
  return (
    <ol class="timeline">
      {events.map((event) => {
        const { id, type, depth, isDeadItself, stateName, writtenBy, source, created, steps, handlers } = event
        return (
          <li key={id} class={stateName} style={{ '--indent': Math.min(depth - top, MAX_INDENT) }}>
            <div class="line">
              <h3>
                {id === current ? <Name text={type ?? id} /> : EventLink(event)} <small>{nameOf(event)}</small>
              </h3>
              <small>
                {(writtenBy ?? source) && `from ${writtenBy ?? source}`} <Time at={created} />
              </small>
            </div>
            {handlers.every((one) => one.stateName === 'not started') && stateName !== 'not started' && (
              <p>
                <StateLabel name={stateName} /> {whyNoRun(event)}
              </p>
            )}
            <Steps steps={steps} />
            {isDeadItself && <ResolveButtons select={{ ids: [id] }} />}
            <TruncatedList items={handlers} noun="handlers" most={4} isUrgent={(one) => needsAttention(one.stateName)}>
              {(shown) => shown.map((handler) => <HandlerTimeline key={handler.name} id={id} handler={handler} />)}
            </TruncatedList>
          </li>
        )
      })}
    </ol>
  )
}

/** Says "yet" only if a handler may still run the event. */
function whyNoRun({ stateName, isIgnored, isMoved }: TimelineEvent): string {
  if (stateName === 'unhandled') return 'No handler takes this type.'
  if (isIgnored) return 'Its type is ignored, so no handler runs it.'
  if (isMoved) return 'Its timer was moved, so a later event replaces it.'
  if (['canceled', 'discarded', 'forgotten'].includes(stateName)) return 'No handler will run it.'
  return 'No handler has run yet.'
}

function HandlerTimeline({ id, handler }: { readonly id: string; readonly handler: TimelineHandler }) {
  const { isDev } = useAbout()
  const { name, stateName, text, nextAt, planned, cursor, runs, steps } = handler
  const absent = useAbsent(name)

  return (
    <div class="handling">
      <div class="line">
        <span>
          <Name text={name} /> <StateLabel name={stateName} text={text} />{' '}
          <NextRun handler={name} at={nextAt} what={stateName === 'retrying' ? 'the next attempt' : ''} />
        </span>
        {isDev && !absent && nextAt !== undefined && !planned && (
          <ActionButton run={() => postAction('retry', { id, handler: name })}>Retry now</ActionButton>
        )}
      </div>
      {cursor !== undefined && (
        <p>
          Its next run gets this <code>ctx.cursor</code>: <code>{cursor}</code>
        </p>
      )}
      {/* Hide the run count for a handler that commits a long job in pages. Its heading shows the page count. */}
      {runs !== undefined && !steps.some(({ hasPages }) => hasPages) && (
        <p class="note">It has run {pluralize(runs, 'time')}. Not all runs are listed.</p>
      )}
      <Steps steps={steps} />
      {absent && nextAt !== undefined && <AbsentRetries handler={absent} events={[{ id, nextAt }]} />}
      {(stateName === 'dead' || stateName === 'redriven') && <ResolveButtons select={{ ids: [id], handler: name }} />}
    </div>
  )
}

/**
 * Shows the steps (attempts and operator actions) of a timeline, and merges steps with the same result. Only the last
 * step's stack trace is expanded by default.
 */
function Steps({ steps }: { readonly steps: readonly Step[] }) {
  if (steps.length === 0) return null

  const folded = foldSteps(steps)
  const recent = folded.slice(-MAX_STEPS)
  const older = folded.slice(0, -MAX_STEPS)

  return (
    <>
      {older.length > 0 && (
        <Collapsible
          summary={pluralize(
            older.reduce((sum, { earlier }) => sum + 1 + earlier.length, 0),
            'earlier step',
          )}
        >
          <OlderSteps steps={older} />
        </Collapsible>
      )}
      <ol class="steps">
        {recent.map((step) => (
          <OneStep
            key={`${(step.earlier[0] ?? step).at} ${(step.earlier[0] ?? step).text}`}
            step={step}
            isLast={step === recent.at(-1)}
          />
        ))}
      </ol>
    </>
  )
}

function OlderSteps({ steps }: { readonly steps: readonly (Step | FoldedStep)[] }) {
  return (
    <TruncatedList items={steps} noun="steps">
      {(shown) => (
        <ol class="steps older">
          {shown.map((step, n) => (
            <OneStep key={n} step={step} />
          ))}
        </ol>
      )}
    </TruncatedList>
  )
}

function OneStep({ step, isLast = false }: { readonly step: Step & Partial<FoldedStep>; readonly isLast?: boolean }) {
  const { at, ms, text, failure, stack = [], output, committed, earlier = [] } = step
  const isSame = earlier.every((one) => one.failure === failure)
  const likeness = isSame ? 'the same' : 'a similar'
  const noun = step.stateName === 'waiting' ? 'reason' : 'error'
  const how = failure === undefined ? 'like this' : `with ${likeness} ${noun}`

  return (
    <li>
      <small>
        <Time at={at} /> · <Sentence text={text} />
        {ms !== undefined && ` · ${ms} ms`}
      </small>
      {failure !== undefined && <p class="failure">{failure}</p>}
      {stack.length > 0 && (
        <details open={isLast}>
          <summary>Stack</summary>
          <pre>
            <Name text={stack.join('\n')} />
          </pre>
        </details>
      )}
      {output && (
        <Collapsible summary="Output">
          <Lines lines={foldLines(output)} />
        </Collapsible>
      )}
      {committed && (
        <Collapsible summary={step.hasPages ? 'What the last page of this run committed' : commitText(committed)}>
          <Lines lines={JSON.stringify(committed, undefined, 2).split('\n')} />
        </Collapsible>
      )}
      {earlier.length > 0 && (
        <Collapsible
          summary={
            <>
              <b>
                {step.hasPages && failure === undefined ? 'Earlier runs' : pluralize(earlier.length, 'earlier run')}{' '}
                {how}
              </b>
              , from <Time at={earlier[0]?.at} />
            </>
          }
        >
          <OlderSteps steps={earlier} />
        </Collapsible>
      )}
    </li>
  )
}
