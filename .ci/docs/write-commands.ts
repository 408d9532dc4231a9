import { Command } from 'commander'
import { addConfirmOptions, addSystemOptions } from '../../src/cli/command.ts'
import type { Io } from '../../src/cli/io.ts'
import { createCommands } from '../../src/cli/run-cli.ts'
import { fence, quote, writeRows } from './markdown.ts'

type Flag = { readonly name: string; readonly term: string; readonly about: string; readonly group: string }

/** No command runs here, so none reads or prints anything. */
const NO_IO = {} as Io

/** The usage, flags and examples of each command, as its `--help` has them. */
export function writeCommands(): readonly string[] {
  const withAll = addSystemOptions(new Command(), { changes: true, reads: ['--relay', '--sweeper'] })
  const shared = flagsOf(addConfirmOptions(withAll))
  const commands = createCommands(NO_IO)

  return [
    '## Usage and flags',
    commands.map((command) => `[${quote(command.name())}](#dynamodb-outbox-${command.name()})`).join(', '),
    '### Shared flags',
    'Each command below names those of these flags that apply to it.',
    ...writeFlags(shared),
    ...commands.flatMap((command) => writeCommand(command, shared)),
  ]
}

function writeCommand(command: Command, shared: readonly Flag[]): readonly string[] {
  const name = `dynamodb-outbox ${command.name()}`
  const about = command.description().replace(/^./, (first) => first.toUpperCase())
  const args = command.registeredArguments.map((one) => [quote(one.name()), asMarkdown(one.description)])

  // A command can give a shared flag's name another meaning.
  const isShared = (flag: Flag): boolean => shared.some(({ term, about }) => term === flag.term && about === flag.about)
  const flags = flagsOf(command)
  const sharedNames = flags.filter(isShared).map((flag) => quote(flag.name))

  return [
    `### ${name}`,
    `${asMarkdown(about)}.`,
    `Usage: ${quote(`npx ${name} ${command.usage()}`)}`,
    writeRows(['argument', 'meaning'], args),
    ...writeFlags(flags.filter((flag) => !isShared(flag))),
    sharedNames.length === 0 ? '' : `[Shared flags](#shared-flags): ${sharedNames.join(', ')}.`,
    fence('text', examplesOf(command).join('\n')),
  ]
}

function writeFlags(flags: readonly Flag[]): readonly string[] {
  return [...Map.groupBy(flags, ({ group }) => group)].flatMap(([heading, some]) => {
    const rows = some.map(({ term, about }) => [quote(term), asMarkdown(about)])
    return [asMarkdown(heading), writeRows(['flag', 'meaning'], rows)]
  })
}

function flagsOf(command: Command): readonly Flag[] {
  return command.options
    .filter(({ hidden }) => !hidden)
    .map((option) => ({
      name: option.long ?? option.flags,
      term: option.flags,
      about: command.createHelp().optionDescription(option),
      group: option.helpGroupHeading ?? '',
    }))
}

function examplesOf(command: Command): readonly string[] {
  const printed: string[] = []
  command.configureOutput({ writeOut: (text) => printed.push(text) }).outputHelp()
  return Array.from(printed.join('').matchAll(/^ +\$ (.+)/gm), ([, line]) => `npx ${line}`)
}

/** Sets flags and placeholders as code. Markdown would take `<name>` for an HTML tag. */
function asMarkdown(help: string): string {
  const code = /`[^`]*`|--\w[\w-]*|[^\s"(]*<\S*[>\]]|\w+=\S*\]/g
  return help.replace(/\s+/g, ' ').replace(code, (part) => (part.startsWith('`') ? part : quote(part)))
}
