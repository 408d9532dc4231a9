import type MiniSearch from 'minisearch'
import type { SearchOptions, SearchResult } from 'minisearch'
import { SYNONYMS } from './synonyms.ts'
import { partsOf, STOP_WORDS, termOf, wordsOf } from './terms.ts'

/** What a word adds in a heading of three words, and in a heading above the section. In the text, it adds at most 1. */
const IN_HEADING = 1
const IN_PARENT_HEADING = 0.3
/** A synonym is only a guess at what the user means. */
const SYNONYM_WEIGHT = 0.8

const PHRASES = Object.entries(SYNONYMS).flatMap(([ours, theirs]) =>
  theirs.split(', ').map((phrase) => ({ ours, phrase: wordsOf(phrase).map(termOf) })),
)

const isStopWord = (word: string): boolean => STOP_WORDS.has(word.toLowerCase())

/** For each word of the question that matters, the sections that have it or a synonym. */
export function findWords(index: MiniSearch, question: string): SearchResult[][] {
  const isKnown = (word: string): boolean => index.search(word, { prefix: true }).length > 0
  const words = wordsOf(question).flatMap((word) => (isKnown(word) ? word : partsOf(word)))
  const terms = words.map(termOf)
  const synonyms = terms.flatMap((_, start) => {
    const starting = PHRASES.filter(({ phrase }) => phrase.every((term, n) => term === terms[start + n]))
    return starting.map(({ ours, phrase }) => ({ ours, start, end: start + phrase.length }))
  })
  return words.map((word, at) => {
    // Alone, the stop words `when` and `on` are names of the API.
    if (terms.indexOf(termOf(word)) < at || (isStopWord(word) && !words.every(isStopWord))) return []
    const guessed = synonyms
      .filter(({ start, end }) => start <= at && at < end)
      .flatMap(({ ours }) => lookUp(index, ours))
      .map((hit) => ({ ...hit, score: hit.score * SYNONYM_WEIGHT }))
    const exact = [...lookUp(index, word), ...guessed]
    const unfinishedOrMistyped = { prefix: at === words.length - 1, fuzzy: word.length > 5 && 0.2 }
    return byRarity(index, exact.length > 0 ? exact : lookUp(index, word, unfinishedOrMistyped))
  })
}

/**
 * The sections that have all these words. MiniSearch scores only their text. It would judge a word's rarity for each
 * field separately, and even a common word is rare in headings.
 */
function lookUp(index: MiniSearch, words: string, options: SearchOptions = {}): SearchResult[] {
  const inText = index.search(words, { ...options, fields: ['text'] })
  const best = inText[0]?.score ?? 1
  const scores = new Map(inText.map(({ id, score }) => [id, score / best]))
  const hits = index
    .search(words, options)
    .map((hit) => ({ ...hit, score: (scores.get(hit.id) ?? 0) + headingScore(hit) }))
  return byRarity(index, hits)
}

/** A short heading counts a little more than a long one. */
function headingScore({ match, title }: SearchResult): number {
  const isIn = (field: string): boolean => Object.values(match).every((fields) => fields.includes(field))
  if (isIn('title')) return IN_HEADING * (3 / wordsOf(title).length) ** 0.25
  return isIn('titles') ? IN_PARENT_HEADING : 0
}

/**
 * Weights hits by the square root of their inverse document frequency. That happens once for a word, and once for it
 * with its synonyms, because "job" is rare in the manual, but means the same as a common word.
 */
function byRarity(index: MiniSearch, hits: readonly SearchResult[]): SearchResult[] {
  const rarity = Math.log(1 + index.documentCount / new Set(hits.map(({ id }) => id)).size)
  return hits.map((hit) => ({ ...hit, score: hit.score * Math.sqrt(rarity) }))
}
