import { useContext } from 'preact/hooks'
import { useLocation } from 'preact-iso/router'
import { nameInListing } from '../../../ops/state-names.ts'
import { count } from '../../../ops/words.ts'
import {
  Act,
  Command,
  EventLink,
  Failure,
  NextPage,
  nameOf,
  State,
  Table,
  Time,
  Unchecked,
  useAbout,
} from '../parts.tsx'
import { act, useAnswer } from '../server.ts'
import { StatusContext } from '../status.ts'

export function RetriesScreen() {
  const { isDev } = useAbout()
  const { query } = useLocation()
  const { data, error } = useAnswer('retries', { every: isDev ? 1500 : 30_000, query })
  const pauses = useContext(StatusContext).status?.concerns.filter(({ kind }) => kind === 'paused') ?? []
  return (
    <>
      <h1>Retries</h1>
      <Failure text={error.value} />
      {pauses.map(({ text, command }) => (
        <section key={text}>
          <p>
            <State name="paused" /> {text}.
          </p>
          {command !== undefined && <Command args={command} />}
        </section>
      ))}
      <section>
        <Table
          rows={data.value?.items}
          empty="No event is retrying or waiting."
          columns={{
            Event: (retry) => (
              <>
                {EventLink(retry)} <small>{nameOf(retry)}</small>
              </>
            ),
            Handler: ({ handler }) => handler,
            State: (retry) => <State name={nameInListing(retry)} />,
            Why: ({ reason, pages, turn, state }) => (
              <>
                <span class={turn || (pages && state !== 'retrying') ? undefined : 'failure'}>{reason}</span>{' '}
                {pages !== undefined && <small>{count(pages, 'page')} written</small>}
              </>
            ),
            Attempts: ({ attempts }) => attempts,
            Since: ({ since }) => <Time at={since} />,
            Next: ({ id, state, nextAt, turn }) =>
              state !== 'running' && (
                <>
                  <Time at={nextAt} /> {isDev && !turn && <Act run={() => act('retry', { id })}>Try now</Act>}
                </>
              ),
          }}
        />
        <Unchecked parts={data.value?.unchecked} />
        <NextPage path="/retries" after={data.value?.next} />
      </section>
    </>
  )
}
