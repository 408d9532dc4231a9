import { useSignal } from '@preact/signals'
import { useContext, useEffect, useRef } from 'preact/hooks'
import { omitUndefined } from '../../../base/members.ts'
import type { PartialEventNames } from '../../../ops/stored-messages/dead-item.ts'
import type { CommitResult, EnqueuedEvent } from '../../../transaction/commit.ts'
import type { ApiResponses, FormPreview } from '../../views/api.ts'
import { fetchApi, postAction, useApi } from '../api-client.ts'
import { TruncatedList } from '../collapsible.tsx'
import { ActionButton, eventAddress, ignoreHeldEnter } from '../parts.tsx'
import { StatusContext } from '../status.ts'
import { DEFINED, useDefinedNames } from './defined-names.ts'
import { type Draft, draftOf, typedFields } from './draft.ts'
import { parseData } from './parse-data.ts'

const FIELDS = ['type', 'source', 'key', 'group'] as const
const JUST_FILLED = 'Not sent yet, because the form has just been filled for this type. Check it, and send again.'

/** What the form was last prefilled with. `kept` has the fields that the user had edited. */
type Origin = {
  readonly draft: Draft
  readonly isFound: boolean | undefined
  readonly hasData: boolean
  readonly kept: readonly string[]
}

/**
 * The form for sending a test event. `types` lists the event types that handlers subscribe to.
 *
 * Until the user touches the form, it shows the app's latest event. Choosing a type prefills it from the latest event
 * of that type, but keeps the fields that the user has edited. If a handler has a definition for the type, the source
 * and the group follow that instead.
 */
export function SendEvent({ types }: { readonly types: readonly string[] }) {
  const form = useRef<HTMLFormElement>(null)
  const sent = useSignal<(EnqueuedEvent & PartialEventNames) | undefined>(undefined)
  const isUsed = useSignal(false)
  const origin = useSignal<Origin | undefined>(undefined)
  /** The prefill that is under way. It resolves to whether it has changed a field. */
  const prefilling = useRef<Promise<boolean> | undefined>(undefined)
  const lastSent = useRef<(Draft & { readonly key: string }) | undefined>(undefined)
  const latest = useApi('last-event', { every: isUsed.value ? undefined : 2000 }).data.value

  const field = (name: string): HTMLInputElement => form.current?.elements.namedItem(name) as HTMLInputElement
  const defined = useDefinedNames(field)
  const current = (): Draft => ({
    type: field('type').value,
    source: field('source').value,
    group: field('group').value,
    data: field('data').value,
  })

  /**
   * Prefills the form from an earlier event, but keeps the fields that the user has edited. An edited field is
   * overwritten anyway if it still has the value in `replaces`, which is usually the event that was just sent.
   * Returns whether it has changed a field.
   */
  const fill = (type: string, earlier: ApiResponses['last-event'], replaces?: Draft): boolean => {
    const now = current()
    const draft = draftOf(type, earlier, now.source || undefined)
    const typed = typedFields(now, [draft, origin.value?.draft ?? [], replaces ?? []].flat()).filter(
      (name) => name === 'data' || defined.typed.has(name),
    )
    for (const name of DEFINED) if (!typed.includes(name)) defined.typed.delete(name)

    const changed = (['source', 'group', 'data'] as const).filter(
      (name) => !typed.includes(name) && now[name] !== draft[name],
    )
    for (const name of changed) field(name).value = draft[name]
    origin.value = { draft, isFound: earlier.type !== undefined, hasData: 'data' in earlier, kept: typed }
    void defined.update()
    return changed.length > 0
  }

  const first = latest && (latest.type ?? types[0] ?? '')
  useEffect(() => {
    if (isUsed.value || latest === undefined) return
    field('type').value = first ?? ''
    fill(first ?? '', latest)
  }, [JSON.stringify(latest), first])

  const loadedAt = useContext(StatusContext).status?.loadedAt
  useEffect(() => void defined.update(), [loadedAt])

  const use = (): void => {
    isUsed.value = true
  }

  const choose = (type: string, replaces?: Draft): Promise<unknown> => {
    use()
    const prefill = async (): Promise<boolean> => {
      try {
        const earlier = type.trim() === '' ? {} : await fetchApi('last-event', { type: type.trim() })
        // The user may have chosen another type in the meantime.
        return prefilling.current === own && fill(type, earlier, replaces)
      } finally {
        if (prefilling.current === own) prefilling.current = undefined
      }
    }

    const own: Promise<boolean> = Promise.resolve().then(prefill)
    prefilling.current = own
    return own
  }

  const pick = (type: string, replaces: Draft | undefined = lastSent.current): Promise<unknown> => {
    field('type').value = type
    // Clear the event key if it was just used. With the same key, the next event would be dropped as a duplicate.
    if (field('key').value === lastSent.current?.key) field('key').value = ''
    return choose(type, replaces)
  }

  // Not on `change`, because the click or the Enter key that sends the form causes that event too.
  const editType = (): void => void choose(field('type').value).catch(() => {})

  const editName = (name: string): void => {
    if (field(name).value.trim() === '') defined.typed.delete(name)
    else defined.typed.add(name)
  }

  const send = async (): Promise<void> => {
    use()
    sent.value = undefined
    for (const name of FIELDS) field(name).value = field(name).value.trim()
    if (field('type').value === '') throw new Error('Not sent. Pick or type the type of the event.')

    const draft = { ...current(), key: field('key').value }
    if (await prefilling.current) throw new Error(JUST_FILLED)

    const given = FIELDS.filter((name) => draft[name] !== '').map((name) => [name, draft[name]] as const)
    const isFilled = (name: string): boolean => DEFINED.some((one) => one === name) && !defined.typed.has(name)
    const { typed = [], filled } = Object.groupBy(given, ([name]) => (isFilled(name) ? 'filled' : 'typed'))
    const skip = field('skipSchema')
    const { events, source, group } = await postAction<CommitResult & FormPreview>('send', {
      ...Object.fromEntries(typed),
      data: parseData(draft.data),
      filled: filled && Object.fromEntries(filled),
      skipSchema: skip?.checked || undefined,
    })

    const names: PartialEventNames = { ...Object.fromEntries(given), ...omitUndefined({ source, group }) }
    sent.value = events[0] && { ...names, ...events[0] }
    lastSent.current = draft
    // The user must ask for bad data each time.
    if (skip) skip.checked = false
    if (origin.value?.isFound === false) origin.value = { ...origin.value, isFound: undefined }
  }

  const { isDefined, hasGroup, source: definedSource } = defined.preview.value ?? {}
  const fromDefinition = [definedSource && 'source', hasGroup && 'group'].filter(Boolean)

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
      <form ref={form} class="send" noValidate onFocusIn={use} onKeyDown={ignoreHeldEnter}>
        <label>
          type <input name="type" required list="types" onInput={editType} />
        </label>
        {FIELDS.slice(1).map((name) => (
          <label key={name}>
            {name}
            <input name={name} onInput={() => editName(name)} onBlur={() => field(name).value || defined.update()} />
          </label>
        ))}
        <datalist id="types">
          {types.map((type) => (
            <option key={type} value={type} />
          ))}
        </datalist>
        <label class="whole">
          data, as JSON <textarea name="data" rows={5} onInput={defined.update} />
        </label>
        {isDefined && (
          <label class="whole choice">
            <input name="skipSchema" type="checkbox" /> Skip the schema, to try bad data
          </label>
        )}
        <div class="whole note" aria-live={isUsed.value ? 'polite' : 'off'}>
          {origin.value?.isFound === false && 'No event of this type has been sent yet.'}
          {origin.value?.isFound && `Filled from the last ${origin.value.draft.type.trim()}.`}
          {origin.value?.isFound && !origin.value.hasData && ' Its data is no longer stored.'}
          {origin.value?.isFound && origin.value.kept.length > 0 && (
            <>
              {` Your own ${origin.value.kept.join(' and ')} stayed. `}
              <ActionButton run={() => pick(field('type').value, current())}>Replace</ActionButton>
            </>
          )}
          {fromDefinition.length > 0 &&
            ` Its definition gives the ${fromDefinition.join(' and ')}, unless you type one.`}
          {hasGroup === false &&
            origin.value?.draft.group &&
            ' No handler has a definition with a group, so check the group yourself.'}
        </div>
        <div class="whole primary">
          <ActionButton type="submit" run={send}>
            Send
          </ActionButton>{' '}
          <output>
            {sent.value && (
              <>
                {sent.value.inserted ? 'Sent.' : 'Not sent: an event with this key exists.'}{' '}
                <a href={eventAddress(sent.value.id ?? '', sent.value)}>Follow it</a>
              </>
            )}
          </output>
        </div>
      </form>
    </section>
  )
}
