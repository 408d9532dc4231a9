import { expect, it } from 'vitest'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { createLock } from '../../../src/worker/lock.ts'

it("a task that holds the worker's exclusive lock never overlaps another task", async () => {
  const clock = createManualClock()
  const lock = createLock()
  const story: string[] = []
  const start = (how: 'exclusive' | 'shared', name: string) =>
    lock[how](async () => {
      story.push(`+${name}`)
      await clock.sleep(10)
      story.push(`-${name}`)
      throw new Error(name)
    }).catch(({ message }) => message)
  const ends = [
    start('shared', 'a'),
    start('exclusive', 'B'),
    start('shared', 'c'),
    start('exclusive', 'D'),
    start('shared', 'e'),
  ]
  await clock.advance(100)
  expect(await Promise.all(ends)).toEqual(['a', 'B', 'c', 'D', 'e'])
  expect(story.slice(0, 6)).toEqual(['+a', '-a', '+B', '-B', '+D', '-D'])
  expect(story.slice(6, 8).sort()).toEqual(['+c', '+e'])
})
