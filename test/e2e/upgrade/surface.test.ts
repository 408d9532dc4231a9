import { Command } from 'commander'
import { expect, it, vi } from 'vitest'
import { folderOf, LAST_RELEASE, load, type Release } from '../../support/project/released.ts'
import { ANNOUNCE, BREAKS } from './breaks.ts'
import { compareTypes, type Sources } from './compare-types.ts'

async function sourcesOf(version: Release | 'main'): Promise<Sources> {
  const { default: builds } = await load(version, 'tsdown.config.ts')
  return { folder: folderOf(version), entries: builds[0].entry }
}

/**
 * Lists every command, flag and argument that a version's CLI shows in its help. Examples:
 * `list`, `list --state <>`, `list --state dead`.
 */
async function commandLinesOf(version: Release | 'main'): Promise<string[]> {
  const { runCli } = await load(version, 'src/cli/run-cli.ts')
  const parse = vi.spyOn(Command.prototype, 'parseAsync')
  await runCli(['--version'], { out: () => {}, err: () => {}, env: {}, columns: 80 }, '0')
  const program = parse.mock.contexts[0] as Command
  parse.mockRestore()
  return program.commands.flatMap((command) => {
    const flags = command.options
      .filter(({ hidden }) => !hidden)
      .flatMap(({ long, short, required, optional, variadic, argChoices = [] }) => {
        const values = [
          ...(required ? [] : ['']),
          ...(required || optional ? ['<>'] : []),
          ...(variadic ? ['<> <>'] : []),
        ]
        return [long, short].flatMap((flag) =>
          flag ? [...values, ...argChoices].map((value) => `${flag} ${value}`) : [],
        )
      })
    const args = command.registeredArguments.flatMap(({ argChoices = [] }, n) => [`argument ${n}`, ...argChoices])
    return ['', ...flags, ...args].map((rest) => `${command.name()} ${rest}`.trim())
  })
}

it('the documented names and types of the last release are unchanged, but for the announced breaks', async () => {
  expect(compareTypes(await sourcesOf(LAST_RELEASE), await sourcesOf('main')), ANNOUNCE).toEqual(
    BREAKS.types.toSorted(),
  )
})

it('the commands and flags of the last release still exist, but for the announced breaks', async () => {
  const [old, now] = [await commandLinesOf(LAST_RELEASE), await commandLinesOf('main')]
  expect(old).toContain('redrive --yes')
  expect(old.filter((line) => !now.includes(line)).sort(), ANNOUNCE).toEqual(BREAKS.commands.toSorted())
})
