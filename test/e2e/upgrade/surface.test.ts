import { Command } from 'commander'
import { describe, expect, it, vi } from 'vitest'
import { folderOf, load, programsSince, type Release } from '../../support/project/released.ts'
import { compareTypes, type Sources } from './compare-types.ts'
import { DIFFERENCES } from './differences.ts'

async function sourcesOf(version: Release | 'main'): Promise<Sources> {
  const { default: builds } = await load(version, 'tsdown.config.ts')
  return { folder: folderOf(version), entries: builds[0].entry }
}

/**
 * Lists every command, flag and argument that a version's CLI accepts, including those hidden from the help. Examples:
 * `list`, `list --state <>`, `list --state dead`.
 */
async function commandLinesOf(version: Release | 'main'): Promise<string[]> {
  const { runCli } = await load(version, 'src/cli/run-cli.ts')
  const parse = vi.spyOn(Command.prototype, 'parseAsync')
  await runCli(['--version'], { out: () => {}, err: () => {}, env: {}, columns: 80 }, '0')
  const program = parse.mock.contexts[0] as Command
  parse.mockRestore()
  return program.commands.flatMap((command) => {
    const flags = command.options.flatMap(({ long, short, required, optional, variadic, argChoices = [] }) => {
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

describe.each(programsSince('0.1.0-first-build'))('code written for release %s', (release) => {
  it('sees no breaking type changes other than the known ones', async () => {
    expect(compareTypes(await sourcesOf(release), await sourcesOf('main'))).toEqual(DIFFERENCES[release].toSorted())
  })

  it('can still import every runtime export', async () => {
    const { entries } = await sourcesOf('main')
    for (const [entry, file] of Object.entries((await sourcesOf(release)).entries)) {
      const [old, now] = [await load(release, file), await load('main', entries[entry] ?? '')]
      expect
        .soft(
          Object.keys(old).filter((name) => typeof old[name] !== typeof now[name]),
          entry,
        )
        .toEqual([])
    }
  })

  it('can still use every CLI command and flag', async () => {
    const [old, now] = [await commandLinesOf(release), await commandLinesOf('main')]
    expect(old).toContain('redrive --yes')
    expect(old.filter((line) => !now.includes(line))).toEqual([])
  })
})
