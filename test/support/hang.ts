/** A test that waits this long hangs. The limit says nothing about speed, so it leaves room for a very busy machine. */
export const HANG_MS = 180_000
