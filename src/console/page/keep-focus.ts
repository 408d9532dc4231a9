import type { RefObject } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'

const REGIONS = 'dialog, form, section, main'

/**
 * Returns a ref for a button that may vanish once it has done its work. The browser would move its focus to the start
 * of the page, so this gives it to the closest region that is still there.
 */
export function useKeptFocus(): RefObject<HTMLButtonElement | null> {
  const ref = useRef<HTMLButtonElement>(null)

  useLayoutEffect(() => {
    const button = ref.current
    return () => {
      if (button !== document.activeElement) return

      const regions = Array.from(document.querySelectorAll<HTMLElement>(REGIONS)).filter((one) => one.contains(button))
      queueMicrotask(() => {
        const region = regions.findLast(({ isConnected }) => isConnected)
        if (region === undefined || document.activeElement !== document.body) return
        region.tabIndex = -1
        region.focus({ preventScroll: true })
      })
    }
  }, [])

  return ref
}
