import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { anchorsOf, readPages } from '../support/project/pages.ts'

const ROOT = join(import.meta.dirname, '../..')
const RUNBOOK = 'docs/operate/runbook.md'
const pages = await readPages()
const source = globSync('{src,functions,cdk}/**/*.{ts,tsx}', { cwd: ROOT })
  .map((file) => readFileSync(join(ROOT, file), 'utf8'))
  .join('\n')

/**
 * The pages and sections that messages refer to, in this version or in the last release, which may still be deployed.
 * The runbook's section for each alarm is checked in test/integration/cdk/runbook.test.ts.
 */
const REFERENCED: readonly string[] = [
  'docs/guides/changes.md#move-a-handler-to-another-consumer',
  'docs/guides/changes.md#remove-a-handler',
  'docs/guides/changes.md#rename-a-handler',
  'docs/guides/changes.md#roll-back',
  'docs/guides/changes.md#send-missed-events',
  'docs/guides/changes.md#split-a-handler',
  'docs/guides/deploy.md#upgrades',
  'docs/guides/destinations.md#a-queue-or-topic-in-another-stack',
  'docs/guides/timers.md#timers-and-groups',
  'docs/guides/without-cdk.md#customize-the-template',
  'docs/guides/workers.md#write-your-own-polling-loop',
  'docs/operate/bad-release.md#if-waiting-events-need-it-first',
  'docs/operate/lost-events.md#after-a-queue-was-purged',
  'docs/operate/lost-events.md#after-a-rename',
  'docs/operate/lost-events.md#events-that-verify-cannot-follow',
  'docs/operate/replay.md#continue-or-start-over',
  'docs/operate/restore.md',
  'docs/operate/upgrading.md',
  `${RUNBOOK}#a-call-may-have-succeeded`,
  `${RUNBOOK}#a-redrive-waits-behind-a-later-event`,
  `${RUNBOOK}#later-events`,
  `${RUNBOOK}#sweepererrors`,
  `${RUNBOOK}#verifierlate`,
  `${RUNBOOK}#the-log-is-empty`,
  'docs/reference/deployment.md#invoke-an-alias',
  'docs/reference/deployment.md#renames-and-moves',
  'docs/reference/deployment.md#replace-a-consumer-or-its-queue',
  'docs/reference/deployment.md#split-a-handlers-events-by-time',
  'docs/reference/errors.md',
  'docs/reference/metrics.md',
  'docs/reference/own-resources.md',
  'docs/reference/performance.md#which-limit-you-reach-first',
]

it('docs links printed by this version and by the last release still resolve', () => {
  const existing = [...pages].flatMap(([page, text]) => [page, ...anchorsOf(text).map((anchor) => `${page}#${anchor}`)])
  expect(
    REFERENCED.filter((target) => !existing.includes(target)),
    'Keep the old anchor with <a id="…"></a>',
  ).toEqual([])
})

it('every docs section cited in a user-facing message is listed in REFERENCED', () => {
  const withoutComments = source.replace(/^\s*(\/\/|\/?\*).*/gm, '')
  const sections = Array.from(
    withoutComments.matchAll(/"([^"\n]+)" in (?:the runbook|(docs\/[\w/-]+\.md))/g),
    ([, heading, page = RUNBOOK]) => `${page}#${anchorsOf(`# ${heading}`)[0]}`,
  )
  expect(sections).not.toEqual([])
  expect(
    sections.filter((section) => !REFERENCED.includes(section)),
    'Add the section to REFERENCED in this file',
  ).toEqual([])
})

/** A quotation that the page attributes to AWS, such as `Lambda says "Rate exceeded"`. */
const QUOTED_FROM_AWS =
  /\b(AWS|CDK|CloudFormation|CloudWatch|DynamoDB|EventBridge|IAM|KMS|Lambda|S3|SAM|SNS|SQS) (says|reports|returns|fails with):? "[^"\n]+"/g

it.each(['docs/operate/troubleshooting.md', RUNBOOK])(
  'every message quoted in an operations page exists in the source code: %s',
  (page) => {
    const prose = (pages.get(page) ?? '').replace(/^```.*?^```$|<a id=.*?>/gms, '').replace(QUOTED_FROM_AWS, '')
    const quoted = [...prose.matchAll(/"([^"\n]+)"/g)].flatMap(([, text = '']) => text.toLowerCase().split('…'))
    const searched = source.toLowerCase()
    expect(quoted).not.toEqual([])
    expect(
      quoted.filter((part) => !searched.includes(part.trim())),
      'Quote the message as the source has it, with … for its variable parts. If AWS prints it, name the service: Lambda says "…"',
    ).toEqual([])
  },
)
