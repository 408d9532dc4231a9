import { writeFileSync } from 'node:fs'
import { Socket } from 'node:net'

export type Output = {
  readonly write: (text: string) => void
  /** Waits until a slow pipe has taken everything. Returns the code of the first failed write, such as `ENOSPC`. */
  readonly flush: () => Promise<string | undefined>
}

/**
 * Writes to stdout or stderr, and never throws. A pipe that its reader has closed, as `| head` does, is not a failure.
 * `onEnd` is called if the stream takes no more output, for either reason.
 */
export function createOutput(stream: NodeJS.WriteStream & { readonly fd: number }, onEnd?: () => void): Output {
  const { fd } = stream
  const isFile: boolean = !((stream as object) instanceof Socket)
  let failure: string | undefined
  let written: Promise<unknown> = Promise.resolve()

  const note = (error: unknown): void => {
    if (!error) return
    const { code = 'unknown error' } = error as NodeJS.ErrnoException
    failure ??= code
    onEnd?.()
  }
  stream.on('error', note)

  return {
    write: (text) => {
      try {
        // If only a part of the text fits on the disk, Node's stream drops the rest without an error.
        if (isFile) writeFileSync(fd, text)
        else written = new Promise((resolve) => stream.write(text, resolve)).then(note)
      } catch (error) {
        note(error)
      }
    },
    flush: async () => {
      await written
      // Under `dev`, the user's handlers write to the stream too.
      if (stream.writableLength > 0) await new Promise((resolve) => stream.write('', resolve))
      return failure === 'EPIPE' ? undefined : failure
    },
  }
}
