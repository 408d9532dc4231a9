import { inspect } from 'node:util'
import { untilStopped } from './shell.ts'

export type StepResult = {
  readonly title: string
  readonly status: 'passed' | 'failed' | 'skipped' | 'interrupted'
  readonly seconds: number
  /** What the step has found, or its error. */
  readonly text: string
}

type StepsOptions<Part> = {
  readonly wanted: readonly Part[]
  /** Also runs the later steps of a part that has failed. */
  readonly keepGoing: boolean
  readonly signal: AbortSignal
  readonly print: (text: string) => void
  /** More to print after a failure. */
  readonly explain?: () => Promise<string>
}

export const MARKS = { passed: '✓', failed: '✗', skipped: '-', interrupted: '!' } as const

/** Runs steps, each for some parts. After a failure, the other parts go on. */
export function createSteps<Part>({ wanted, keepGoing, signal, print, explain }: StepsOptions<Part>) {
  const results: StepResult[] = []
  const failed = new Set<Part>()

  /** Runs a step if one of `parts` is wanted and has not failed. `fails`: the parts that cannot go on without it. */
  async function step(
    parts: readonly Part[],
    title: string,
    run: () => Promise<unknown>,
    fails = parts,
  ): Promise<void> {
    const waiting = parts.filter((part) => wanted.includes(part))
    if (waiting.length === 0) return
    const began = performance.now()
    const end = (status: StepResult['status'], text: string): void => {
      const seconds = Math.round((performance.now() - began) / 1000)
      results.push({ title, status, seconds, text })
      if (status !== 'skipped') print(`${MARKS[status]} ${title}, ${seconds} s${text === '' ? '' : `: ${text}`}`)
    }
    if (signal.aborted || (!keepGoing && waiting.every((part) => failed.has(part)))) return end('skipped', '')
    print(`… ${title}`)
    try {
      const found = await untilStopped(signal, run)
      end('passed', typeof found === 'string' ? found : '')
    } catch (error) {
      if (signal.aborted) return end('interrupted', '')
      for (const part of fails) failed.add(part)
      end('failed', inspect(error))
      if (explain !== undefined) print(await explain())
    }
  }
  return { step, results: results as readonly StepResult[] }
}
