import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { RETRYABLE } from '../src/errors.ts'
import { encodeBody, RERUN_ATTRIBUTE } from '../src/event/codec.ts'
import { isGauge, METRICS, METRICS_NAMESPACE, type MetricKey, OUTBOX_SERVICE } from '../src/telemetry.ts'
import build from '../tsdown.config.ts'
import { type Member, openTypes, type Subject } from './read-types.ts'

const PAGE = join(import.meta.dirname, 'reference.md')

/** This script writes what stands between these lines. The rest of the page is written by hand. */
const GENERATED = /(?<=<!-- From the comments in the code, by `npm run docs` -->\n).*(?=<!-- End -->)/s

/** An option that so many functions have stands in one table for all. Elsewhere it is only named. */
const MANY = 4

/** Returns the page with everything renewed that this script writes. */
export function renewReference(page: string): string {
  const [{ entry }] = build as unknown as readonly [{ readonly entry: Readonly<Record<string, string>> }]
  const types = openTypes()
  const membersOf = (file: string, constant: string): readonly Member[] =>
    types.read(file).find(({ name }) => name === constant)?.members ?? []
  const errors = membersOf('src/errors.ts', 'RETRYABLE')
  const metrics = membersOf('src/telemetry.ts', 'METRICS')
  const entries = Object.entries(entry).map(([name, file]) => ({
    title: name === 'index' ? 'dynamodb-outbox' : `dynamodb-outbox/${name}`,
    subjects: name === 'testing' ? withoutInnerTypes(types.read(file)) : types.read(file),
  }))
  types.close()

  const all = entries.flatMap(({ subjects }) => subjects)
  // What several entries export stands under the first one.
  const isFirst = (subject: Subject): boolean => all.find((one) => isDeepStrictEqual(one, subject)) === subject
  const options = all.filter(isFunction).flatMap(({ members }) => members)
  const equal = Map.groupBy(options, (option) => JSON.stringify(option))
  const shared = [...equal.values()].flatMap((same) => (same.length < MANY ? [] : same.slice(0, 1)))
  const parts = [
    '## Errors',
    'Every error of this package has a `code`. `isOutboxError(error, code)` recognizes it.',
    writeErrors(errors),
    '## Metrics',
    ...writeMetrics(metrics),
    '## A message',
    ...writeMessage(),
    '## Functions and options',
    'The types of an entry follow its functions. A `?` marks what may be missing.',
    writeRows(
      ['import from', 'functions and classes'],
      entries.map(({ title, subjects }) => [quote(title), subjects.filter(isFunction).map(linkTo).join(', ')]),
    ),
    '### Options of many functions',
    'These options mean the same in all functions that have them.',
    writeOptionTable(shared),
    ...entries.flatMap(({ title, subjects }) => [`## ${title}`, ...writeSubjects(subjects.filter(isFirst), shared)]),
  ]
  return page.replace(GENERATED, () => `\n${parts.filter((part) => part !== '').join('\n\n')}\n\n`)
}

const isFunction = ({ kind }: Subject): boolean => kind === 'function'
const linkTo = ({ name }: Subject): string => `[${name}](#${name.toLowerCase()})`
const quote = (code: string): string => (code.includes('`') ? `\`\` ${code} \`\`` : `\`${code}\``)
const fence = (language: string, code: string): string => `\`\`\`${language}\n${code}\n\`\`\``

/** The test kit exports many types that mirror those of AWS. Only options, and the types in its signatures, are shown. */
function withoutInnerTypes(subjects: readonly Subject[]): readonly Subject[] {
  const named = new Set(subjects.filter(isFunction).flatMap(({ code }) => code.join().split(/\W+/)))
  return subjects.filter(({ name }) => named.has(name) || /(Options|Start)$/.test(name))
}

function writeErrors(codes: readonly Member[]): string {
  const rows = codes.map(({ name, about }) => {
    return [`\`${name}\``, RETRYABLE[name as keyof typeof RETRYABLE] ? 'yes' : 'no', about]
  })
  return writeRows(['code', '`retryable`', 'what it means, and what to do'], rows)
}

function writeMetrics(metrics: readonly Member[]): readonly string[] {
  const rows = metrics.map(({ name, about }) => {
    const key = name as MetricKey
    return [quote(METRICS[key].name), quote(key), `${METRICS[key].unit}${isGauge(key) ? ', gauge' : ''}`, about]
  })
  return [
    `The metrics are in the CloudWatch namespace \`${METRICS_NAMESPACE}\`, with the dimensions \`service\` and \`Table\`. Relay and
sweeper use \`${OUTBOX_SERVICE}\` and the outbox table. A consumer uses its name and its ledger table, and needs
[the middleware](guides/middy.md#logs-and-metrics). A count of 0 is not written, but a gauge of 0 is.`,
    writeRows(['metric', 'name for your `telemetry`', 'unit', 'what it counts'], rows),
  ]
}

/** The same code encodes this sample and real events. */
function writeMessage(): readonly string[] {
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
    `\`subject\` is the key, and \`partitionkey\` is the group. [decodeBody](#decodebody) reads such a text. Dead letters, redrives and
replays also have the message attribute \`${RERUN_ATTRIBUTE}\`, a [Rerun](#rerun) as JSON.`,
  ]
}

/** A section for each function, and for each type with described members. Everything else is a line of a table. */
function writeSubjects(subjects: readonly Subject[], shared: readonly Member[]): readonly string[] {
  const functions = subjects.filter(isFunction)
  const types = subjects.filter(({ kind, members }) => kind === 'type' && members.some(({ about }) => about !== ''))
  const sections = [...functions, ...types]
  const written = sections.flatMap((subject) => {
    const { name, about, code, members, methods } = subject
    const same = sections.find((one) => members.length > 0 && isDeepStrictEqual(one.members, members)) ?? subject
    const table = same === subject ? writeMembers(subject, shared) : [`See the table of ${linkTo(same)}.`]
    return [
      `### ${name}`,
      code.length === 0 ? '' : fence('typescript', code.join('\n')),
      about,
      ...table,
      writeFields(methods),
    ]
  })
  const others = subjects.filter((one) => !sections.includes(one)).map((one) => [quote(definitionOf(one)), one.about])
  if (others.length === 0) return written
  return [...written, '### Other exports', writeRows(['type or constant', 'what it is'], others)]
}

function definitionOf({ kind, name, code, members }: Subject): string {
  if (kind === 'constant') return `const ${name}`
  return code[0] ?? `type ${name} = { ${members.map((member) => `${fieldName(member)}: ${member.type}`).join('; ')} }`
}

function writeMembers(subject: Subject, shared: readonly Member[]): readonly string[] {
  const { members } = subject
  if (!isFunction(subject)) return [writeFields(members)]
  const isShared = (option: Member): boolean => shared.some((one) => isDeepStrictEqual(one, option))
  const also = members.filter(isShared).map((option) => quote(option.name))
  const link = `It also has ${also.join(', ')}: [options of many functions](#options-of-many-functions).`
  return [writeOptionTable(members.filter((option) => !isShared(option))), also.length === 0 ? '' : link]
}

function writeOptionTable(options: readonly Member[]): string {
  const rows = options.map(({ name, type, initial, about }) => [quote(name), quote(type), initial, about])
  return writeRows(['option', 'type', 'default', 'what it does'], rows)
}

const fieldName = ({ name, initial }: Member): string => (initial === 'required' ? name : `${name}?`)

function writeFields(members: readonly Member[]): string {
  const rows = members.map((member) => {
    const { type, initial, about } = member
    const hasDefault = initial !== '' && initial !== 'required'
    return [quote(fieldName(member)), quote(type), hasDefault ? `${about} Default: ${initial}.` : about]
  })
  return writeRows(['member', 'type', 'what it is'], rows)
}

/** Empty if there are no rows. */
function writeRows(head: readonly string[], rows: readonly (readonly string[])[]): string {
  if (rows.length === 0) return ''
  const line = (cells: readonly string[]): string =>
    `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`
  return [head, head.map(() => '---'), ...rows].map(line).join('\n')
}

if (import.meta.main) writeFileSync(PAGE, renewReference(readFileSync(PAGE, 'utf8')))
