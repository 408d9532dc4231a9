import { Command, CommanderError } from 'commander'
import { printable } from '../ops/printable.ts'
import { consoleCommand } from './commands/console.ts'
import { deadLettersCommand } from './commands/dead-letters.ts'
import { demoCommand } from './commands/demo.ts'
import { devCommand } from './commands/dev.ts'
import { doctorCommand } from './commands/doctor.ts'
import { forgetCommand } from './commands/forget.ts'
import { installCommand } from './commands/install.ts'
import { listCommand } from './commands/list.ts'
import { mapCommand } from './commands/map.ts'
import { pauseCommand, resumeCommand } from './commands/pause.ts'
import { discardCommand, redriveCommand } from './commands/redrive.ts'
import { replayCommand } from './commands/replay.ts'
import { searchCommand } from './commands/search.ts'
import { showCommand } from './commands/show.ts'
import { statusCommand } from './commands/status.ts'
import { templateCommand } from './commands/template.ts'
import { verifyCommand } from './commands/verify.ts'
import { EXIT, type ExitCode, type Io } from './io.ts'

const EXIT_CODES = `
Exit codes:
  0    done, and nothing needs attention
  1    something is wrong, or a part could not be done
  2    nothing was done: wrong input, no credentials, a missing permission.
       But \`replay\` and \`forget\` can stop partway
  130  you pressed Ctrl-C. What was done stays done

For options and examples: dynamodb-outbox <command> --help
`

/** Makes the top-level `--help` list each command by its name only, without its options. */
const HELP = { subcommandTerm: (command: Command) => command.name(), minWidthToWrap: 20 }

/** Runs a command and returns its exit code. Never throws. */
export async function runCli(argv: readonly string[], given: Omit<Io, 'finish'>, version: string): Promise<ExitCode> {
  let code: ExitCode = EXIT.ok
  const io: Io = {
    ...given,
    out: (text) => given.out(printable(text)),
    err: (text) => given.err(printable(text)),
    finish: (ended) => {
      code = ended
    },
  }

  const program = new Command('dynamodb-outbox')
    .description('Shows what a transactional outbox on DynamoDB is doing, and repairs it.')
    .version(version)
    // Otherwise the program takes `--key -Vq3x` for its own flag `-V`. The built-in `help` has no values to protect.
    .enablePositionalOptions(argv[0] !== 'help')
    .addHelpText('after', EXIT_CODES)
    .showSuggestionAfterError()
  for (const command of createCommands(io)) program.addCommand(withVersionFlag(command, program))
  for (const one of [program, ...program.commands]) {
    one
      .exitOverride()
      .configureHelp(HELP)
      .configureOutput({
        writeOut: io.out,
        writeErr: io.err,
        getOutHelpWidth: () => io.columns,
        getErrHelpWidth: () => io.columns,
      })
  }

  try {
    await program.parseAsync([...argv], { from: 'user' })
    return code
  } catch (error) {
    // Commander has already printed the error. It also throws after `--help` and `--version`, with exit code 0.
    return error instanceof CommanderError && error.exitCode === 0 ? EXIT.ok : EXIT.refused
  }
}

/** All commands, in the order of `--help` and of the CLI reference. */
export function createCommands(io: Io): readonly Command[] {
  return [
    statusCommand(io),
    deadLettersCommand(io),
    showCommand(io),
    listCommand(io),
    searchCommand(io),
    mapCommand(io),
    verifyCommand(io),
    redriveCommand(io),
    discardCommand(io),
    pauseCommand(io),
    resumeCommand(io),
    replayCommand(io),
    forgetCommand(io),
    doctorCommand(io),
    templateCommand(io),
    consoleCommand(io),
    devCommand(io),
    installCommand(io),
    demoCommand(io),
  ]
}

/**
 * Passes `-V` and `--version` on to the program, unless they are values. Declaring `-V` on the command would also match
 * every argument that begins with it.
 */
function withVersionFlag(command: Command, program: Command): Command {
  const parseOptions = command.parseOptions.bind(command)
  command.parseOptions = (args) => {
    const parsed = parseOptions(args)
    program.parseOptions(parsed.unknown.filter((word) => ['-V', '--version', '--'].includes(word)))
    return parsed
  }
  return command
}
