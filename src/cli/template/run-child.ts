import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { extname } from 'node:path'
import { positionIn } from '../../console/dev/error-advice.ts'
import { scriptArguments } from '../../testing/lambda/script-arguments.ts'
import { type Ending, REPORT_ENDING } from '../../testing/lambda/script-ending.ts'
import { onScriptMessage, SEND_TO_PARENT } from '../../testing/lambda/script-messages.ts'
import type { ReadAnswer, ReadRequest } from './consumer-reader.ts'
import type { EditAnswer, EditRequest } from './template-editor.ts'

const LIMIT_SECONDS = 60
export const TOOK_TOO_LONG: string = `took more than ${LIMIT_SECONDS} s`
/** How long to wait for the rest of a child's output after it has exited. */
const DRAIN_MS = 2000

/** Each program exports `run`. Its file is next to this one, both in the sources and in the built CLI. */
type Programs = {
  readonly 'consumer-reader': { readonly request: ReadRequest; readonly answer: ReadAnswer }
  readonly 'template-editor': { readonly request: EditRequest; readonly answer: EditAnswer }
}

type ChildOptions = {
  /** The URL of the user's file. */
  readonly url: string
  readonly loader: readonly string[]
  readonly args?: readonly string[]
  readonly env?: NodeJS.ProcessEnv
  readonly signal: AbortSignal
  readonly onStdout?: (text: string) => void
  readonly onStderr: (text: string) => void
}

type ChildEnd<Answer> = {
  readonly answer: Answer | undefined
  readonly code: number | null
  /** Where the user's code has ended the process, such as ` (at shop.ts:3:9)`. Empty if that is unknown. */
  readonly exitedAt: string
  readonly hasTimedOut: boolean
}

/**
 * The `import()` of the user's file must stay in this script. Inside a module, tsx would rewrite it, and the file's
 * exports would have another shape.
 */
const START = `${SEND_TO_PARENT}
${REPORT_ENDING}
process.once('message', async ({ program, request, url }) => {
  const { run } = await import(program)
  sendToParent({ answer: await run(request, () => import(url)) }, () => process.exit())
})`

/** Runs a program that loads a user's file in a child process, so that the file's output and timers stay out of the CLI. */
export async function runChild<Name extends keyof Programs>(
  name: Name,
  request: Programs[Name]['request'],
  { url, loader, args = [], env, signal, onStdout, onStderr }: ChildOptions,
): Promise<ChildEnd<Programs[Name]['answer']>> {
  const child = spawn(process.execPath, [...loader, '--no-warnings', ...scriptArguments(START), ...args], {
    env,
    stdio: ['ignore', onStdout ? 'pipe' : 'ignore', 'pipe', 'ipc'],
    timeout: LIMIT_SECONDS * 1000,
    killSignal: 'SIGKILL',
    signal,
  })

  if (onStdout) child.stdout?.setEncoding('utf8').on('data', onStdout)
  child.stderr?.setEncoding('utf8').on('data', onStderr)
  // A grandchild process could keep a pipe open, and 'close' would then never fire.
  for (const output of [child.stdout, child.stderr])
    child.once('exit', () => AbortSignal.timeout(DRAIN_MS).addEventListener('abort', () => output?.destroy()))

  let answer: Programs[Name]['answer'] | undefined
  let ending: Ending | undefined
  onScriptMessage(child, (message: { readonly answer?: Programs[Name]['answer']; readonly ending?: Ending }) => {
    answer ??= message.answer
    ending ??= message.ending
  })
  const program = new URL(name + extname(import.meta.filename), import.meta.url).href
  // If the child has ended before it reads this, its exit code tells why.
  child.send({ program, request, url }, () => {})

  const [code] = await once(child, 'close')
  const position = positionIn(ending?.stack)
  return { answer, code, exitedAt: position === undefined ? '' : ` (at ${position})`, hasTimedOut: child.killed }
}
