import { expect, it } from 'vitest'
import type { DestinationFacts } from '../../../src/destination/sender.ts'
import { decideRetry, type PendingReason, type Retrier, type RetryFacts } from '../../../src/relay/decide-retry.ts'

const idle: DestinationFacts = { isQueue: true, hasAnswered: false, failures: [], isTripped: false, fault: 'none' }
const healthy = { ...idle, hasAnswered: true }
const topic = { ...idle, isQueue: false }
const failing: DestinationFacts = { ...idle, failures: ['InternalError'], fault: 'brief' }
const down = { ...failing, isTripped: true }
const denied = { ...failing, failures: ['AccessDeniedException'] }

it.each<[string, Retrier, PendingReason, RetryFacts['wakeUps'], DestinationFacts[]]>([
  ['the table cannot be read', 'lambda', 'unread', 'usable', [failing, healthy]],
  ['it has no route', 'sweeper', 'other', 'usable', [failing]],
  ['the only destination fails', 'lambda', 'brief-fault', 'usable', [down]],
  [
    'the only destination fails for some events',
    'wake-up',
    'brief-fault',
    'usable',
    [{ ...failing, hasAnswered: true }],
  ],
  ['the only bus denies it', 'wake-up', 'brief-fault', 'usable', [denied]],
  ['one of two destinations fails', 'wake-up', 'brief-fault', 'usable', [failing, idle]],
  ['only other rows of its batch get wake-ups', 'sweeper', 'unsent', 'usable', [failing, idle]],
  ['SQS is down', 'lambda', 'brief-fault', 'failed', [down, idle]],
  ['SQS is down beside a topic', 'sweeper', 'brief-fault', 'failed', [failing, topic]],
  ['a wake-up fails, but a queue answers', 'sweeper', 'brief-fault', 'failed', [failing, healthy]],
  ['there are no wake-ups, and nothing answers', 'lambda', 'unsent', 'none', [failing, idle]],
  ['there are no wake-ups, and a permission is missing', 'sweeper', 'unsent', 'none', [denied, idle]],
  ['there are no wake-ups, and one breaker is open', 'sweeper', 'unsent', 'none', [down, idle]],
  ['there are no wake-ups, and all breakers are open', 'lambda', 'unsent', 'none', [down, down]],
  ['one of two has failed for minutes', 'sweeper', 'unsent', 'none', [{ ...failing, fault: 'lasting' }, idle]],
])('if %s, a row goes to: %s', (_, retrier, pendingReason, wakeUps, destinations) => {
  expect(decideRetry(pendingReason, { isFromStream: true, wakeUps, destinations })).toBe(retrier)
  expect(decideRetry(pendingReason, { isFromStream: false, wakeUps, destinations })).not.toBe('lambda')
})
