export type InTurn = <Result>(work: () => Promise<Result>) => Promise<Result>

/** Returns a function that starts each piece of work when the one before it has ended. */
export function oneAtATime(): InTurn {
  let line: Promise<unknown> = Promise.resolve()
  return (work) => {
    const result = line.then(work)
    line = result.catch(() => {})
    return result
  }
}
