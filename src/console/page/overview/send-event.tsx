import { useSignal } from '@preact/signals'
import { useRef } from 'preact/hooks'
import type { CommitResult } from '../../../outbox/commit.ts'
import { Act, eventAddress } from '../parts.tsx'
import { act, read } from '../server.ts'

const FIELDS = ['type', 'source', 'key', 'group'] as const

/** `types`: those that the handlers take. Picking one fills the form from its last event. */
export function SendEvent({ types }: { readonly types: readonly string[] }) {
  const form = useRef<HTMLFormElement>(null)
  const sent = useSignal<CommitResult['events'][number] | undefined>(undefined)
  const field = (name: string): HTMLInputElement => form.current?.elements.namedItem(name) as HTMLInputElement
  const pick = async (type: string): Promise<void> => {
    const { source = field('source').value, group = '', data = {} } = await read('last-event', { type })
    const values = { type, source, group, key: '', data: JSON.stringify(data, undefined, 2) }
    for (const [name, value] of Object.entries(values)) field(name).value = value
  }
  const send = async (): Promise<void> => {
    sent.value = undefined
    if (form.current?.reportValidity() !== true) return
    const named = FIELDS.map((name) => [name, field(name).value]).filter(([, value]) => value !== '')
    const { events } = await act<CommitResult>('send', {
      ...Object.fromEntries(named),
      data: parseData(field('data').value),
    })
    sent.value = events[0]
  }
  return (
    <section>
      <h2>Send an event</h2>
      <fieldset class="types" aria-label="Start from the last event of a type">
        {types.map((type) => (
          <Act key={type} run={() => pick(type)}>
            {type}
          </Act>
        ))}
      </fieldset>
      <form ref={form} class="send" onSubmit={(event) => event.preventDefault()}>
        {FIELDS.map((name) => (
          <label key={name}>
            {name}
            <input
              name={name}
              required={name === 'source' || name === 'type'}
              defaultValue={name === 'source' ? 'shop' : ''}
            />
          </label>
        ))}
        <label class="whole">
          data, as JSON <textarea name="data" rows={5} defaultValue="{}" />
        </label>
        <div class="whole primary">
          <Act run={send}>Send</Act>{' '}
          <output>
            {sent.value && (
              <>
                {sent.value.inserted ? 'Sent.' : 'Not sent: an event with this key exists.'}{' '}
                <a href={eventAddress(sent.value.id ?? '')}>Follow it</a>
              </>
            )}
          </output>
        </div>
      </form>
    </section>
  )
}

/** A whole number that JavaScript would round keeps its digits, as text. A handler would get it in the same form. */
function parseData(text: string): unknown {
  const exact = (_: string, value: unknown, { source = '' } = {}): unknown =>
    /^-?\d+$/.test(source) && !Number.isSafeInteger(value) ? source : value
  try {
    return JSON.parse(text, exact)
  } catch (error) {
    throw new Error(`The data is not JSON. ${(error as Error).message}`)
  }
}
