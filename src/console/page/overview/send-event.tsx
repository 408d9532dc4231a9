import { useSignal } from '@preact/signals'
import { useEffect, useRef } from 'preact/hooks'
import type { CommitResult } from '../../../transaction/commit.ts'
import type { ApiResponses } from '../../views/api.ts'
import { fetchApi, postAction, useApi } from '../api-client.ts'
import { TruncatedList } from '../collapsible.tsx'
import { ActionButton, eventAddress, ignoreHeldEnter } from '../parts.tsx'
import { type Draft, draftOf, typedFields } from './draft.ts'

const FIELDS = ['type', 'source', 'key', 'group'] as const

/**
 * The form for sending a test event. `types` lists the event types that handlers subscribe to.
 *
 * Until the user touches the form, it shows the app's latest event. Choosing a type prefills it from the latest event
 * of that type, but keeps the fields that the user has edited.
 */
export function SendEvent({ types }: { readonly types: readonly string[] }) {
  const form = useRef<HTMLFormElement>(null)
  const sent = useSignal<CommitResult['events'][number] | undefined>(undefined)
  const isUsed = useSignal(false)
  const origin = useSignal<
    { readonly draft: Draft; readonly isFound: boolean | undefined; readonly kept: readonly string[] } | undefined
  >(undefined)
  const lastSent = useRef<(Draft & { readonly key: string }) | undefined>(undefined)
  const latest = useApi('last-event', { every: isUsed.value ? undefined : 2000 }).data.value

  const field = (name: string): HTMLInputElement => form.current?.elements.namedItem(name) as HTMLInputElement
  const current = (): Draft => ({
    type: field('type').value,
    source: field('source').value,
    group: field('group').value,
    data: field('data').value,
  })

  /**
   * Prefills the form from an earlier event, but keeps the fields that the user has edited. An edited field is
   * overwritten anyway if it still has the value in `replaces`, which is usually the event that was just sent.
   */
  const fill = (type: string, earlier: ApiResponses['last-event'], replaces?: Draft): void => {
    const now = current()
    const draft = draftOf(type, earlier, now.source || undefined)
    const typed = typedFields(now, [draft, origin.value?.draft ?? [], replaces ?? []].flat())

    for (const name of ['type', 'source', 'group', 'data'] as const)
      if (!typed.includes(name) && now[name] !== draft[name]) field(name).value = draft[name]
    origin.value = { draft, isFound: earlier.type !== undefined, kept: typed }
  }

  const first = latest && (latest.type ?? types[0] ?? '')
  useEffect(() => {
    if (!isUsed.value && latest !== undefined) fill(first ?? '', latest)
  }, [JSON.stringify(latest), first])

  const use = (): void => {
    isUsed.value = true
  }

  const choose = async (type: string, replaces?: Draft): Promise<void> => {
    use()
    const earlier = type === '' ? {} : await fetchApi('last-event', { type })
    // The user may have chosen another type in the meantime.
    if (field('type').value === type) fill(type, earlier, replaces)
  }

  const pick = (type: string, replaces: Draft | undefined = lastSent.current): Promise<void> => {
    field('type').value = type
    // Clear the event key if it was just used. With the same key, the next event would be dropped as a duplicate.
    if (field('key').value === lastSent.current?.key) field('key').value = ''
    return choose(type, replaces)
  }

  const leaveType = (): void => {
    if (field('type').value !== origin.value?.draft.type) choose(field('type').value).catch(() => {})
  }

  const send = async (): Promise<void> => {
    use()
    sent.value = undefined
    if (form.current?.reportValidity() !== true) return

    const draft = { ...current(), key: field('key').value }
    const named = FIELDS.map((name) => [name, field(name).value]).filter(([, value]) => value !== '')
    const { events } = await postAction<CommitResult>('send', {
      ...Object.fromEntries(named),
      data: parseData(draft.data.trim() || '{}'),
    })

    sent.value = events[0]
    lastSent.current = draft
    if (origin.value?.isFound === false) origin.value = { ...origin.value, isFound: undefined }
  }

  return (
    <section>
      <h2>Send an event</h2>
      <TruncatedList items={types} noun="types">
        {(shown) => (
          <fieldset class="types" aria-label="Start from the last event of a type">
            {shown.map((type) => (
              <ActionButton key={type} run={() => pick(type)}>
                {type}
              </ActionButton>
            ))}
          </fieldset>
        )}
      </TruncatedList>
      <form ref={form} class="send" onFocusIn={use} onKeyDown={ignoreHeldEnter}>
        <label>
          type <input name="type" required list="types" onChange={leaveType} />
        </label>
        {FIELDS.slice(1).map((name) => (
          <label key={name}>
            {name}
            <input name={name} required={name === 'source'} />
          </label>
        ))}
        <datalist id="types">
          {types.map((type) => (
            <option key={type} value={type} />
          ))}
        </datalist>
        <label class="whole">
          data, as JSON <textarea name="data" rows={5} />
        </label>
        <div class="whole note" aria-live={isUsed.value ? 'polite' : 'off'}>
          {origin.value?.isFound === false && 'No event of this type has been sent yet.'}
          {origin.value?.isFound && `Filled from the last ${origin.value.draft.type}.`}
          {origin.value?.isFound && origin.value.kept.length > 0 && (
            <>
              {` Your own ${origin.value.kept.join(' and ')} stayed. `}
              <ActionButton run={() => pick(field('type').value, current())}>Replace</ActionButton>
            </>
          )}
        </div>
        <div class="whole primary">
          <ActionButton type="submit" run={send}>
            Send
          </ActionButton>{' '}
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

/**
 * Parses the payload as JSON. An integer that is too large for a JavaScript number becomes a string, so that it is not
 * rounded. A handler receives such an integer as a string too.
 */
function parseData(text: string): unknown {
  const exact = (_: string, value: unknown, { source = '' } = {}): unknown =>
    /^-?\d+$/.test(source) && !Number.isSafeInteger(value) ? source : value
  try {
    return JSON.parse(text, exact)
  } catch (error) {
    throw new Error(`The data is not JSON. ${(error as Error).message}`)
  }
}
