export type ProgressOptions = {
  /** Stops the operation between two requests. Changes already made are not rolled back. */
  readonly signal?: AbortSignal
  /** Called with the number of rows and messages that were read so far. */
  readonly onProgress?: (seen: number) => void
}
