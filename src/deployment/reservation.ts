/** The range that Lambda allows for the maximum concurrency of an SQS event source mapping. */
const LOWEST_MAXIMUM = 2
const HIGHEST_MAXIMUM = 1000

/** `wrong` continues a sentence that begins with the function, and `advice` is an instruction. */
type ShortReservation = { readonly wrong: string; readonly effect: string; readonly advice: string }

/**
 * Describes a consumer function whose event source mappings can start more invocations than it reserves. `maxima` has
 * the maximum concurrency of each enabled SQS mapping, or undefined for one without. Returns undefined if they fit, and
 * for a reservation of 0, which stops the function.
 */
export function describeShortReservation(
  reserved: number,
  maxima: readonly (number | undefined)[],
): ShortReservation | undefined {
  const total = maxima.reduce<number>((sum, maximum = HIGHEST_MAXIMUM) => sum + maximum, 0)
  if (reserved < 1 || total <= reserved) return undefined

  const isSingle = maxima.length === 1
  const limit = maxima.includes(undefined) ? 'no maximum concurrency' : `a maximum concurrency of ${total}`
  const several = maxima.includes(undefined) ? `one of its ${maxima.length} mappings has` : 'its mappings add up to'
  return {
    wrong: `has a reserved concurrency of ${reserved}, but ${isSingle ? 'its mapping has' : several} ${limit}`,
    effect:
      "Lambda can throttle a burst. A throttled batch can block its groups for the queue's visibility timeout. On a FIFO queue, that needs more busy groups than the reservation.",
    advice: adviceFor(reserved, maxima.length),
  }
}

function adviceFor(reserved: number, mappings: number): string {
  const least = mappings * LOWEST_MAXIMUM
  if (reserved < least)
    return `reserve ${least}, and give ${mappings === 1 ? 'the' : 'each'} mapping a maximum concurrency of ${LOWEST_MAXIMUM}, the lowest that AWS allows. To handle one event at a time, put all events into one group on a FIFO queue`
  return mappings === 1
    ? `give the mapping a maximum concurrency of at most ${reserved}, or raise or remove the reservation`
    : `give each mapping a maximum concurrency, with a sum of at most ${reserved}, or raise or remove the reservation`
}
