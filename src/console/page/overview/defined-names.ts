import { type ReadonlySignal, useSignal } from '@preact/signals'
import { useRef } from 'preact/hooks'
import type { FormPreview } from '../../views/api.ts'
import { postAction } from '../api-client.ts'
import { parseData } from './parse-data.ts'

/** The fields that an event's definition can fill. */
export const DEFINED = ['source', 'group'] as const

type DefinedNames = {
  readonly preview: ReadonlySignal<FormPreview | undefined>
  /** The fields that the user has typed into, and not cleared since. */
  readonly typed: Set<string>
  /** Applies the definition to the form's type and data. It never rejects, because sending reports the same errors. */
  readonly update: () => Promise<void>
}

/** Keeps the form's source and group equal to what the type's definition gives, unless the user has typed them. */
export function useDefinedNames(field: (name: string) => HTMLInputElement): DefinedNames {
  const preview = useSignal<FormPreview | undefined>(undefined)
  const { typed, requests } = useRef({ typed: new Set<string>(), requests: { sent: 0 } }).current

  const show = (found: FormPreview): void => {
    preview.value = found
    const values = { source: found.source, group: found.hasGroup ? (found.group ?? '') : undefined }
    for (const name of DEFINED) {
      const input = field(name)
      const value = values[name]
      input.placeholder = value ?? ''
      // A field that the user has just cleared must stay empty for what they type next.
      const isCleared = input === document.activeElement && input.value === ''
      if (value !== undefined && !typed.has(name) && !isCleared && input.value !== value) input.value = value
    }
  }

  const update = async (): Promise<void> => {
    const number = ++requests.sent
    try {
      const request = { type: field('type').value.trim(), data: parseData(field('data').value) }
      const found = await postAction<FormPreview>('preview', request)
      if (number === requests.sent) show(found)
    } catch {}
  }

  return { preview, typed, update }
}
