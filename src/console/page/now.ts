import { type Signal, signal } from '@preact/signals'

/** All ages on the page are measured from this time, so that they agree and advance together. */
export const now: Signal<number> = signal(Date.now())

setInterval(() => {
  now.value = Date.now()
}, 1000)
