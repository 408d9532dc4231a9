import { MAX_FRAME_LENGTH } from '../../base/thrown.ts'

/**
 * Formats a stored stack frame. Older releases cut off the start of long frames, so the partial first path segment is
 * replaced with an ellipsis.
 */
export function frameText(frame: string): string {
  return frame.length < MAX_FRAME_LENGTH ? frame : frame.replace(/^(?:[^/\\]*(?=[/\\]))?(.*?)\)?$/, '…$1')
}
