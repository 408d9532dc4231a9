import { termOf, wordsOf } from './terms.ts'

const phraseOf = (text: string): string => ` ${wordsOf(text).map(termOf).join(' ')} `

/** The number of words in the longest entry that matches the question, or 0. topics.ts explains the notation. */
export function countMentions(question: string, entries: string): number {
  const asked = phraseOf(question)
  const isAsked = (word: string): boolean => word.split('/').some((choice) => asked.includes(phraseOf(choice)))
  const all = entries.split(',').map((entry) => entry.trim().split(/\s+/))
  return Math.max(0, ...all.filter((words) => words.every(isAsked)).map(({ length }) => length))
}
