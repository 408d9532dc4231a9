import type { Page } from 'playwright-core'

/** Runs in the browser. A diagram may scroll sideways, so that its text stays readable. */
const FIND_CUT_OFF = `[...document.querySelectorAll('.vp-doc :is(pre:not(.diagram), table, td)')]
  .filter((box) => box.scrollWidth > box.clientWidth + 1 || box.getBoundingClientRect().right > innerWidth + 1)
  .map((box) => box.textContent.slice(0, 60))
  .concat(document.documentElement.scrollWidth > innerWidth ? ['the page itself'] : [])`

/** The beginning of each code block, table or cell whose end a reader cannot see without scrolling sideways. */
export const findCutOff = (page: Page): Promise<readonly string[]> => page.evaluate(FIND_CUT_OFF)
