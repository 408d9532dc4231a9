import { stemmer } from 'stemmer'

/** Words of a question that say nothing about its subject. */
export const STOP_WORDS: ReadonlySet<string> = new Set(
  `a about after all also am an and another any anyone are as at be because been before being best between but by can
  cannot could d did didn do does doesn doing don each else even everything for from get gets getting got had happen
  happens has have having he her his how i if in instead inside into is isn it its just know let like ll m make me
  might more much must my need no not of on only or other our out please possible re really s should so some somehow
  something still such t than that the their them then there these they this those though to too up us use using ve
  very via want was way we were what when where whether which while who why will with won would you your`.split(/\s+/),
)

/** An error code such as `OUTCOME_UNKNOWN` stays one word. */
export const wordsOf = (text: string): string[] => text.match(/[\p{L}\p{N}_]+/gu) ?? []

/** Splits a name such as `maxAttempts` or `max_attempts`. */
export const partsOf = (word: string): string[] => word.split(/(?<=\p{Ll})(?=\p{Lu})|_/u).filter((part) => part !== '')

/** The stemmer would confuse these with "serially" and "live". */
const OWN_STEM = /^(?:seriali(?=[sz])|liveness)/

export function termOf(word: string): string {
  const lower = word.toLowerCase()
  return OWN_STEM.exec(lower)?.[0] ?? stemmer(lower)
}

/** How a page is indexed. A name is found as a whole, and by its parts. */
export const INDEXING = {
  tokenize: (html: string): string[] => wordsOf(html.replace(/&#?\w+;/g, ' ')),
  processTerm: (word: string): string[] => [...new Set([word, ...partsOf(word)].map(termOf))],
}
