export type ProgressOptions = {
  /** Stops the work between two requests. What was done stays done. */
  readonly signal?: AbortSignal
  /** Called with the number of rows and messages that were read so far. */
  readonly onProgress?: (seen: number) => void
}
