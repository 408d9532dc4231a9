import { statSync } from 'node:fs'
import { basename, resolve } from 'node:path'
import { type Command, Option } from 'commander'
import { omitUndefined } from '../../base/members.ts'
import { shellQuote } from '../../base/words.ts'
import { DEV_VARIABLE } from '../../deployment/settings.ts'
import { deriveMap } from '../../ops/map/derived-map.ts'
import { consumerFromOutline, type MapFacts, type MappedConsumer, readMapFacts } from '../../ops/map/read-map.ts'
import { whoGets } from '../../ops/map/who-gets.ts'
import { checkSystem } from '../../ops/system.ts'
import { addSystemOptions, createCommand } from '../command.ts'
import { withDevNames } from '../dev-names.ts'
import { readResources } from '../doctor/read-deployment.ts'
import { declaredTypesOf, findSystem, type SystemOptions } from '../find-system.ts'
import { collect, withoutLineEnd } from '../flags.ts'
import { type Io, usageError } from '../io.ts'
import { describeLargeChart, toMermaid } from '../map/mermaid.ts'
import { describeGaps, describeMap } from '../map/render-map.ts'
import { verbatim } from '../report.ts'
import { readOutlines } from '../template/read-consumers.ts'

type Options = SystemOptions & {
  readonly type?: readonly string[]
  readonly source?: string
  readonly mermaid?: boolean
}

export function mapCommand(io: Io): Command {
  const about = {
    name: 'map',
    summary: 'show which consumers and handlers get each type of event',
    examples: ['map', 'map order.placed', "map 'order.*' --source shop", 'map payment.ts shipping.ts --mermaid'],
  }

  const command = createCommand<Options>(about, io, async (options, args) => {
    const files = args.filter(isModule)
    const types = [...args.filter((arg) => !isModule(arg)).map(withoutLineEnd), ...(options.type ?? [])]
    if ([...types, options.source].includes('')) throw usageError('A type or source cannot be empty.')
    if (files.length > 0 && (options.system ?? options.outboxTable ?? options.consumer) !== undefined)
      throw usageError('Name the files of consumers, or a deployed system, but not both.')

    const facts = await (files.length > 0 ? readFiles(files, io) : readSystem(options, io))
    const map = whoGets(facts, { types, ...omitUndefined({ source: options.source }) })

    if (!options.mermaid) return { json: map, text: describeMap(map), ok: true }
    const chart = toMermaid(map)
    return { text: verbatim(chart), remarks: [describeGaps(map), describeLargeChart(chart)], ok: true }
  })
    .argument(
      '[type or file...]',
      'types of events, and modules of consumers; default: all types, as they are deployed',
    )
    .option('--type <type>', 'filter by event type. * stands for any text; can be repeated', collect)
    .option('--source <source>', 'show only routes that match this source', withoutLineEnd)
    .addOption(new Option('--mermaid', 'print a Mermaid flowchart').conflicts('json'))

  return addSystemOptions(command, { reads: ['--relay'], ignores: ['--worker-source'] })
}

/**
 * Returns true if an argument is a path rather than an event type: it has a JS or TS extension, starts with `./` or
 * `../`, or is an existing folder with a trailing slash. A bare word such as `orders` is always an event type, even if
 * a folder has that name.
 */
function isModule(arg: string): boolean {
  return (
    /\.[cm]?[jt]sx?$|^\.\.?([/\\]|$)/.test(arg) ||
    (/[/\\]$/.test(arg) && statSync(arg, { throwIfNoEntry: false }) !== undefined)
  )
}

async function readFiles(files: readonly string[], io: Io): Promise<MapFacts> {
  const found = new Map<string, { readonly consumer: MappedConsumer; readonly file: string }>()
  const unchecked: string[] = []
  for (const file of new Map(files.map((one) => [resolve(one), one])).values()) {
    const { outlines, mayHaveMore } = await readOutlines(file, io)
    if (mayHaveMore)
      unchecked.push(`whether other functions of ${shellQuote(file)} are consumers: if so, export the options of each`)
    for (const consumer of outlines.length === 0 ? [withOwnLoop(file)] : outlines.map(consumerFromOutline)) {
      // An identical duplicate counts once, because an index file may re-export another file's consumer.
      const content = JSON.stringify(consumer)
      if (!found.has(content)) found.set(content, { consumer, file })
    }
  }

  // Two consumers can have one name, as after a handler has moved. The second is listed under its file.
  const consumers = new Map<string, MappedConsumer>()
  for (const { consumer, file } of found.values()) {
    const name = [consumer.name, file].find((one) => !consumers.has(one)) ?? `${file}#${consumers.size + 1}`
    consumers.set(name, { ...consumer, name })
  }

  return { ...deriveMap([...consumers.values()]), unchecked }
}

function withOwnLoop(file: string): MappedConsumer {
  const name = basename(file).replace(/\.\w+$/, '')
  const note =
    'Its handler is not made by createConsumer, or does not pass an empty batch on to its consumer. So its types are not known.'
  return { ...consumerFromOutline({ name, handlers: [], ignore: [] }), isWhole: false, note }
}

async function readSystem(options: Options, io: Io): Promise<MapFacts> {
  const { system, entry } = await withDevNames(await findSystem(options, io, 'read'), io)
  const deployment = entry.relay === undefined ? undefined : () => readResources(system, entry)
  const takes = declaredTypesOf(entry)
  const emits = declaredTypesOf(entry, 'emits')
  const facts = await readMapFacts(checkSystem('map', system), deployment, takes, emits)
  if (!io.env[DEV_VARIABLE]) return facts

  // Under `dev`, the relay's routes do not show which consumer gets which event: the local relay sends everything to
  // one destination, which then dispatches by event type. So derive the routes from the handlers.
  const note = 'It has had no event yet, so its handlers are not known. To see them, give `map` its file.'
  return deriveMap(facts.consumers.map(({ note: _, ...one }) => (one.isWhole ? one : { ...one, note })))
}
