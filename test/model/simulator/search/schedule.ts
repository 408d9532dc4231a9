/** One deviation from the fault-free run. At decision number `at`, the fault or reordering `choice` happens. */
export type Step = { readonly at: number; readonly choice: string }
export type Schedule = readonly Step[]

export const formatSchedule = (schedule: Schedule): string =>
  schedule.map(({ at, choice }) => `${at}:${choice}`).join(',') || 'none'

export function parseSchedule(text: string): Schedule {
  if (text === 'none') return []
  return text.split(',').map((step) => {
    const [, at, choice] = /^(\d+):([\w-]+)$/.exec(step) ?? []
    if (choice === undefined)
      throw new Error(`A schedule is "none", or looks like 3:lost-request,8:land-0. Got: ${text}`)
    return { at: Number(at), choice }
  })
}

/** A step that can be appended to the current schedule, to form a new schedule for the search. */
export type Branch = Step & { readonly isFault: boolean }

export type Course = {
  /** Returns the schedule's choice for the next decision, or undefined for the default. */
  readonly decide: (kind: 'fault' | 'timing', choices: () => readonly string[]) => string | undefined
  /** Whether all steps of the schedule were taken. */
  readonly isSpent: () => boolean
  readonly branches: readonly Branch[]
}

export function follow(schedule: Schedule): Course {
  const branches: Branch[] = []
  let at = 0
  let taken = 0
  return {
    branches,
    isSpent: () => taken === schedule.length,
    decide: (kind, choices) => {
      at += 1
      const step = schedule[taken]
      if (step === undefined) for (const choice of choices()) branches.push({ at, choice, isFault: kind === 'fault' })
      if (step?.at !== at || !choices().includes(step.choice)) return undefined
      taken += 1
      return step.choice
    },
  }
}
