import { useSignal } from '@preact/signals'
import type { ComponentChildren } from 'preact'
import { firstAndUrgent } from '../views/fold.ts'

/* Components that collapse long content and truncate long lists. */

/** A collapsible section, which renders its content only while it is open. */
export function Collapsible({
  summary,
  children,
}: {
  readonly summary: ComponentChildren
  readonly children: ComponentChildren
}) {
  const isOpen = useSignal(false)
  const toggle = ({ currentTarget }: { readonly currentTarget: HTMLDetailsElement }): void => {
    isOpen.value = currentTarget.open
  }

  return (
    <details onToggle={toggle}>
      <summary>{summary}</summary>
      {isOpen.value && children}
    </details>
  )
}

export type TruncateOptions<Item> = {
  /** How many items are shown at first. Default: 10. */
  readonly most?: number
  /** Marks items to show even if they are further down the list. Up to `most` urgent items are shown. */
  readonly isUrgent?: (item: Item) => boolean
}

type TruncatedListProps<Item> = TruncateOptions<Item> & {
  readonly items: readonly Item[]
  /** What the items are, in the plural. */
  readonly noun: string
  readonly children: (shown: readonly Item[]) => ComponentChildren
}

const STEP = 50
/**
 * A list that exceeds its limit by at most this many items is shown in full, because the "Show more" button would take
 * as much space.
 */
const SLACK = 2

/** Shows the first items of a list, says how many are left, and has a button for more. */
export function TruncatedList<Item>({
  items,
  noun,
  most = 10,
  isUrgent = () => false,
  children,
}: TruncatedListProps<Item>) {
  const added = useSignal(0)
  const isShort = items.length <= most + SLACK
  const shown = isShort ? items : firstAndUrgent(items, most + added.value, isUrgent)
  const isAll = shown.length === items.length
  const urgent = items.filter(isUrgent).length - shown.filter(isUrgent).length

  const step = (): void => {
    added.value = isAll ? 0 : added.value + STEP
  }

  return (
    <>
      {children(shown)}
      {!isShort && (!isAll || added.value > 0) && (
        <p class="note more">
          {/* Use one button for both "more" and "fewer", so that it keeps the keyboard focus. */}
          <button type="button" onClick={step}>
            Show {isAll ? 'fewer' : 'more'} {noun}
          </button>{' '}
          <span aria-live={added.value > 0 ? 'polite' : 'off'}>
            {shown.length.toLocaleString('en')} of {items.length.toLocaleString('en')} shown.
            {urgent > 0 && (
              <b class="failure">
                {' '}
                Of the others, {urgent.toLocaleString('en')} need{urgent === 1 && 's'} attention.
              </b>
            )}
          </span>
        </p>
      )}
    </>
  )
}

export function Lines({ lines }: { readonly lines: readonly string[] }) {
  return (
    <TruncatedList items={lines} noun="lines" most={30}>
      {(shown) => <pre>{shown.join('\n')}</pre>}
    </TruncatedList>
  )
}
