import { beforeAll, expect, it } from 'vitest'
import { renewReference } from '../../../docs/build-reference.ts'
import { METRICS } from '../../../src/telemetry.ts'
import { readPages } from '../../support/pages.ts'

let page: string
let renewed: string
beforeAll(async () => {
  page = (await readPages()).get('docs/reference.md') ?? ''
  renewed = renewReference(page)
}, 60_000)

const sectionOf = (name: string) => renewed.split(/^#+ /m).find((part) => part.startsWith(`${name}\n`))

/** The types that most users write or read. */
const MAIN_TYPES = [
  ...['NewEvent', 'Outbox', 'Transaction', 'TransactOptions', 'Route', 'Backoff', 'HandlerContext', 'OutboxSystem'],
  ...['Selection', 'LocalQueueOptions', 'ConsumerAlarmOptions', 'OutboxAlarmOptions', 'OutboxRoute'],
]

it('docs/reference.md is up to date', () => {
  expect(page, 'Run `npm run docs`').toBe(renewed)
})

it('each option, and each member of the main types, has a comment', () => {
  expect(renewed.match(/^.*\| +(?:required )?\| +\|$/gm) ?? []).toEqual([])
  for (const name of MAIN_TYPES) expect(sectionOf(name)?.match(/^.*\| +\|$/gm), name).toBeNull()
})

it('the reference has signatures with return types, and all metrics', () => {
  expect(sectionOf('createConsumer')).toContain('createConsumer(options: ConsumerOptions): Consumer')
  expect(sectionOf('Outbox')).toMatch(/`collect`.*Promise<TransactResult & \{ result: Result \}>/)
  for (const { name } of Object.values(METRICS)) expect(sectionOf('Metrics')).toContain(`| \`${name}\` |`)
})

it('the reference leaves out deprecated functions, constants and members', () => {
  // Only the outcome of a redrive has a `note` that is not deprecated.
  const others = renewed.replace('| `note?` | `string` | Why it was kept. |', '')
  expect(
    others.match(
      /runPullWorker|redriveMessages|RELAY_FILTER|PlainDestination|Pulling|FormerMembers|^\| `(?:pull|note)\??` /gm,
    ),
  ).toBeNull()
})
