import { afterAll, beforeAll, expect, it } from 'vitest'
import { DEFAULT_BACKOFF, retryBackoff } from '../../../src/base/backoff.ts'
import { decodeRerun } from '../../../src/event/codec.ts'
import type { Event } from '../../../src/event/event.ts'
import { on } from '../../../src/handler/define/handler.ts'
import type { Selection } from '../../../src/ops/selection.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { consoleRedrive, redriveQueue } from '../../support/dead-letters.ts'
import { proves } from '../../support/project/cases.ts'
import { type Pipeline, silent, startPipeline } from '../../support/setups/pipeline.ts'

let pipeline: Pipeline
beforeAll(async () => {
  pipeline = await startPipeline({ sources: ['schedule', 'tool', 'console'] })
})
afterAll(() => pipeline.aws.stop())

const step = (source: string, sequence: number) => ({
  source,
  type: 'step',
  group: 'customer/a',
  sequence,
  data: { sequence, text: 'ünïcode \u{1F680} \u0000' },
  headers: { tenant: 'blue' },
  time: '2026-01-31T12:00:00.000Z',
})

/**
 * Starts a consumer with two handlers. `works` always succeeds, and `fails` throws for event 1 until `state.fixed` is
 * set.
 */
function startConsumer(source: string, maxAttempts: number) {
  const { aws, queue } = pipeline
  const state = { fixed: false }
  const runs: { event: Event; at: number; attempt: number; redriven: boolean }[] = []
  const others: number[] = []
  const fails = on(
    'step',
    'fails',
    (event, { attempt, redriven }) => {
      runs.push({ event, at: aws.clock.now(), attempt, redriven })
      if (event.sequence === 1 && !state.fixed) throw new Error('the printer is out of paper')
    },
    { maxAttempts, onDeadLetter: 'continue' },
  )
  const works = on('step', 'works', ({ sequence = 0 }) => others.push(sequence))
  aws.startConsumer({ queue: queue(source), name: 'shop', logger: silent, handlers: [fails, works] })
  const redrive = (select: Selection) => redriveQueue(aws, queue(source), select)
  return { state, runs, others, redrive, ofFirst: () => runs.filter(({ event }) => event.sequence === 1) }
}

it(
  'a redrive delivers a dead-lettered event unchanged',
  proves('every-field-survives', 'ids-on-every-path', 'no-message-delay', 'two-handlers-one-fails'),
  async () => {
    const { aws, queue, write, row, entry, deadLetters } = pipeline
    const { state, runs, others, redrive, ofFirst } = startConsumer('schedule', 8)
    const [first, second] = [step('schedule', 1), step('schedule', 2)]
    const [id = '', other = ''] = await write(first, second)
    await waitFor(() => deadLetters('schedule') === 1)
    expect(ofFirst().map(({ attempt }) => attempt)).toEqual([1, 2, 3, 4, 5, 6, 7, 8])
    for (const [n, { at }] of ofFirst().slice(1).entries())
      expect((at - (ofFirst()[n]?.at ?? 0)) / 1000).toBeGreaterThanOrEqual(retryBackoff(n + 1, DEFAULT_BACKOFF))
    // Event 2 runs only now that event 1 has been dead-lettered.
    await waitFor(() => runs.at(-1)?.event.sequence === 2 && others.length === 2)
    expect(others).toEqual([1, 2])
    expect(await entry(first, 'shop/fails')).toMatchObject({ status: 'dead', attempts: 8 })

    const [letter] = aws.queue(queue('schedule').deadLetterUrl).receive(1, 0)
    expect(letter).toMatchObject({ body: (await row(first))?.['body'], groupId: `schedule/${first.group}` })
    const rerun = decodeRerun(letter?.attributes['outbox']?.StringValue ?? '')
    expect(rerun).toMatchObject({ handlers: ['shop/fails'], attempts: 8, reason: 'Error: the printer is out of paper' })

    state.fixed = true
    const handler = 'shop/fails'
    expect(await redrive({ ids: [other] })).toMatchObject({ done: 0, left: 1 })
    expect(await redrive({ ids: [id], handler })).toMatchObject({ done: 1, kept: 0, left: 0 })
    await waitFor(async () => (await entry(first, handler))?.['status'] === 'done')
    expect(ofFirst()).toHaveLength(9)
    const { event } = ofFirst()[0] ?? {}
    expect(event).toMatchObject({ ...first, id })
    expect(ofFirst()[8]).toMatchObject({ attempt: 1, redriven: true, event })
    expect(others).toEqual([1, 2])
    expect(deadLetters('schedule')).toEqual(0)
  },
)

it.each([
  ['the `redrive` command', 'tool'],
  ['the AWS console', 'console'],
])(
  'repeated redrives with %s rerun only the handler that failed',
  proves('console-redrive', 'redrive-within-dedup'),
  async (_, source) => {
    const { aws, write, entry, deadLetters } = pipeline
    const { state, others, redrive, ofFirst } = startConsumer(source, 1)
    const { url: to, deadLetterUrl: from } = pipeline.queue(source)
    const event = step(source, 1)
    const began = aws.clock.now()
    const [id = ''] = await write(event)
    for (const round of [1, 2, 3]) {
      await waitFor(() => deadLetters(source) === 1)
      expect(ofFirst()).toHaveLength(round)
      state.fixed = round === 3
      if (source === 'tool') expect(await redrive({ ids: [id] })).toMatchObject({ done: 1 })
      else await consoleRedrive(aws.sqs, { from, to })
    }
    await waitFor(async () => (await entry(event, 'shop/fails'))?.['status'] === 'done')
    expect(aws.clock.now() - began).toBeLessThan(5 * 60_000)
    expect(ofFirst().map(({ attempt, redriven }) => [attempt, redriven])).toEqual([
      [1, false],
      [1, true],
      [1, true],
      [1, true],
    ])
    expect(ofFirst()[3]?.event).toEqual(ofFirst()[0]?.event)
    expect(others).toEqual([1])
    expect(deadLetters(source)).toEqual(0)
  },
)
