import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { RETRYABLE } from '../../src/base/errors.ts'
import { isGauge, METRICS, METRICS_NAMESPACE, type MetricKey, OUTBOX_SERVICE } from '../../src/base/telemetry.ts'
import { encodeBody, RERUN_ATTRIBUTE } from '../../src/event/codec.ts'
import build from '../../tsdown.config.ts'
import { ENTRY_PAGES, type EntryPage, importName } from './entry-pages.ts'
import { fence, link, quote, writeParts, writeRows } from './markdown.ts'
import { openProject } from './open-project.ts'
import { placeSubjects, type Section, urlOf } from './place-subjects.ts'
import { type Member, readTypes } from './read-types.ts'
import { writeCommands } from './write-commands.ts'
import { createWriter } from './write-sections.ts'

const ROOT = join(import.meta.dirname, '../..')
const FOLDER = 'docs/reference'
const MARK = '<!-- From the comments in the code, by `npm run docs` -->'

type Parts = readonly string[]

/** Returns the text of each page that is made from the code, by its path in the repository. */
export function buildReference(): ReadonlyMap<string, string> {
  const { errors, metrics, layout } = readSources()
  const { sections } = layout
  const { writeSection, writeShared } = createWriter(layout)
  const sectionsOf = (file: string): Parts =>
    sections.filter((one) => one.file === file).flatMap((one) => writeSection(one, ''))
  const pages: (readonly [string, Parts])[] = [
    ['errors.md', ['# Errors', ...writeErrors(errors)]],
    ['metrics.md', ['# Metrics', ...writeMetrics(metrics)]],
    ['message.md', ['# Message format', ...writeMessage(), '## Types', ...sectionsOf('message.md')]],
    ...ENTRY_PAGES.flatMap((page) => writeEntryPage(page, sections, writeSection)),
  ]
  return new Map([
    writeBelowMark('README.md', [writeShared()]),
    writeBelowMark('commands.md', writeCommands()),
    ...pages.map(
      ([file, [title = '', ...parts]]) => [`${FOLDER}/${file}`, `${writeParts([title, MARK, ...parts])}\n`] as const,
    ),
  ])
}

/** Returns the path and text of a page that is written by hand up to the mark. */
function writeBelowMark(file: string, parts: Parts): readonly [string, string] {
  const [byHand] = readFileSync(join(ROOT, FOLDER, file), 'utf8').split(MARK)
  return [`${FOLDER}/${file}`, `${byHand}${writeParts([MARK, ...parts])}\n`]
}

function readSources() {
  const [{ entry: files }] = build as unknown as readonly [{ readonly entry: Readonly<Record<string, string>> }]
  const project = openProject()
  try {
    const types = readTypes(project)
    return {
      errors: types.readConstant('src/base/errors.ts', 'RETRYABLE'),
      metrics: types.readConstant('src/base/telemetry.ts', 'METRICS'),
      layout: placeSubjects(types, files, { Rerun: 'message.md' }),
    }
  } finally {
    project.close()
  }
}

/** The names that most users need, then the other functions and constants, then the other types. */
function writeEntryPage(
  page: EntryPage,
  sections: readonly Section[],
  writeSection: (section: Section, note: string) => Parts,
): readonly (readonly [string, Parts])[] {
  const { file, title, entries, types } = page
  const [main = ''] = entries
  const noteOf = ({ entry, kind }: Section): string => {
    if (entry === undefined) return 'Not exported.'
    return entry === main || kind === 'type' ? '' : `Import it from ${quote(importName(entry))}.`
  }
  const writeAll = (some: readonly Section[]): Parts => some.flatMap((one) => writeSection(one, noteOf(one)))
  const chapter = (heading: string, some: readonly Section[]): Parts =>
    some.length === 0 ? [] : [`## ${heading}`, ...writeAll(some)]
  const here = sections.filter((one) => one.file === file)
  const rest = here.filter(({ isFirst }) => !isFirst)
  const values = rest.filter(({ kind }) => kind !== 'type')
  const linkTo = (one: Section): string => link(one.name, urlOf(one), file)
  const rows = page.first.map(([name, purpose, guide]) => {
    const section = here.find((one) => one.isFirst && one.name === name)
    if (section === undefined) throw new Error(`${file} begins with ${name}, which its entries do not export`)
    return [linkTo(section), purpose, guide]
  })
  const parts = [
    `# ${title}: ${quote(importName(main))}`,
    writeRows(['you most likely need', 'what it is for', 'guide'], rows),
    values.length === 0 ? '' : `Also on this page: ${values.map(linkTo).join(', ')}.`,
    types === undefined ? '' : `The other types are in [${types.title}](${types.file}).`,
    ...chapter(
      'Main names',
      here.filter(({ isFirst }) => isFirst),
    ),
    ...chapter('Other exports', values),
    ...chapter(
      'Other types',
      rest.filter(({ kind }) => kind === 'type'),
    ),
  ]
  if (types === undefined) return [[file, parts]]
  const intro = `The functions of [${quote(importName(main))}](${file}) take and return these types.`
  const ofTypes = chapter(
    'Types',
    sections.filter((one) => one.file === types.file),
  )
  return [
    [file, parts],
    [types.file, [`# ${types.title}`, intro, ...ofTypes]],
  ]
}

function writeErrors(codes: readonly Member[]): Parts {
  const rows = codes.map(({ name, about }) => {
    return [quote(name), RETRYABLE[name as keyof typeof RETRYABLE] ? 'yes' : 'no', about]
  })
  return [
    `The package reports a failure as an [OutboxError](outbox.md#outboxerror) with one of the codes below. Check for it with
[isOutboxError](outbox.md#isoutboxerror). To look up an error by its message, see [Troubleshooting](../operate/troubleshooting.md).

Some errors are not an \`OutboxError\`, so check their \`name\` instead. A handler that exceeds its time limit fails with a \`TimeoutError\`, and
\`retryLater\` creates a \`RetryLater\`. The functions of \`dynamodb-outbox/ops\` can also throw the exceptions of the AWS SDK unchanged.`,
    writeRows(['code', '`retryable`', 'what it means, and what to do'], rows),
  ]
}

function writeMetrics(metrics: readonly Member[]): Parts {
  const rows = metrics.map(({ name, about }) => {
    const key = name as MetricKey
    return [quote(METRICS[key].name), quote(key), `${METRICS[key].unit}${isGauge(key) ? ', gauge' : ''}`, about]
  })
  return [
    `The metrics are in the CloudWatch namespace \`${METRICS_NAMESPACE}\`, with the dimensions \`service\` and \`Table\`. Relay and
sweeper use \`${OUTBOX_SERVICE}\` and the outbox table. A consumer uses its name and its ledger table, and needs
[the middleware](../guides/logs-and-traces.md#metrics-with-middy). A count of 0 is not written, but a gauge of 0 is.`,
    writeRows(['metric', 'name for your `telemetry`', 'unit', 'what it counts'], rows),
  ]
}

/** The same code encodes this sample and real events. */
function writeMessage(): Parts {
  const body = encodeBody({
    id: '6f1c2a9e-4b7d-4c1e-9a53-0d8e7b2f4c61',
    source: 'shop',
    type: 'order.placed',
    key: 'placed/17',
    group: 'customer-4',
    sequence: 3,
    time: '2027-01-15T08:00:00.000Z',
    headers: { tenant: 'blue' },
    dataText: '{"orderId":"17","item":"tea"}',
  })
  return [
    'The body of a message is the event as CloudEvents 1.0 JSON. This event has a key, a group and the header `tenant`:',
    fence('json', JSON.stringify(JSON.parse(body), null, 2)),
    `\`subject\` is the key, and \`partitionkey\` is the group. [decodeBody](outbox.md#decodebody) parses this JSON. Dead letters, redrives and
replays also have the message attribute \`${RERUN_ATTRIBUTE}\`, a [Rerun](#rerun) as JSON.`,
  ]
}

if (import.meta.main) for (const [path, text] of buildReference()) writeFileSync(join(ROOT, path), text)
