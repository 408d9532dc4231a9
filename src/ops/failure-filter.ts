import { failureKind, kindWithLetterIds, maskValues } from './failure-kind.ts'
import { printable } from './printable.ts'

/** The white space between two words. Text that was copied from several lines of a table also has its borders there. */
const GAP = /[\s│]+/g

/**
 * Whether the filter `text` is a part of a failure reason or of its kind, either as it is stored or as the CLI prints
 * it. A gap at an end of the filter stands for the end of a word, so `order 1 ` does not match `order 17`. A filter
 * that is only a gap must match exactly, or an unset variable between two spaces would select every dead letter.
 */
export function matchesFailure(reason: string, text: string): boolean {
  const forms = [reason, failureKind(reason), kindWithLetterIds(reason), maskValues(reason)]
  if (forms.some((form) => form.includes(text))) return true

  const words = text.replace(GAP, ' ')
  return words !== ' ' && forms.some((form) => printable(` ${form} `.replace(GAP, ' ')).includes(words))
}
