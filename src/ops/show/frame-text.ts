import { MAX_FRAME_LENGTH } from '../../base/thrown.ts'

/** Older versions stored only the end of a long stack frame, which may begin in the middle of a word. */
export function frameText(frame: string): string {
  return frame.length < MAX_FRAME_LENGTH ? frame : frame.replace(/^(?:[^/\\]*(?=[/\\]))?(.*?)\)?$/, '…$1')
}
