import type { Command } from 'commander'
import { systemCommand } from '../command.ts'
import { readDeployment } from '../doctor/read-deployment.ts'
import { addEventName, type NameFlags, parseEventName } from '../event-name.ts'
import { explainError } from '../explain-error.ts'
import { declaredTypesOf } from '../find-system.ts'
import { functionsOf } from '../function-address.ts'
import type { Io } from '../io.ts'
import {
  addServeOptions,
  portOf,
  rethrowPortError,
  type ServeFlags,
  STATIC_FILES,
  untilInterrupted,
} from '../serve-page.ts'

export function consoleCommand(io: Io): Command {
  const command = systemCommand<ServeFlags & NameFlags>(
    {
      name: 'console',
      summary: 'show a deployed outbox in your browser',
      reads: ['--relay', '--sweeper'],
      examples: ['console', 'console 3fa9c1d2', 'console shop order/17', 'console shop --group customer-9'],
    },
    io,
    async (found) => {
      const { system, entry, profile, wholeSystemFlags, options, args } = found
      const { serveConsole } = await import('../../console/serve.ts')

      const shown = {
        system,
        about: {
          mode: 'console',
          title: entry.name,
          options: wholeSystemFlags,
        },
        page: STATIC_FILES,
        explain: explainError,
        deployment: () => readDeployment(system, entry),
        profile,
        findFunction: functionsOf(found),
        declared: declaredTypesOf(entry),
        emits: declaredTypesOf(entry, 'emits'),
      } as const

      const path = pathOf(args, options)
      const running = await serveConsole(shown, portOf(options)).catch(rethrowPortError)
      return untilInterrupted(running, { io, options, path })
    },
  )

  return addServeOptions(addEventName(command, { first: '[id or source]', onlyReads: true }))
}

/**
 * Returns the console's URL path for the event or group in the arguments. It does not check that the event exists, so
 * that the console also opens for an event that has not been written yet.
 */
function pathOf(args: readonly string[], flags: NameFlags): string {
  if (args.length === 0 && (flags.key ?? flags.group ?? flags.sequence) === undefined) return '/'
  const name = parseEventName(args, flags)
  const screen = 'group' in name && !('sequence' in name) ? 'group' : 'event'
  const query = Object.entries({ ...name, ...(flags.scan && { scan: true }) })
  return `/${screen}?${new URLSearchParams(query.map(([field, value]): [string, string] => [field, String(value)]))}`
}
