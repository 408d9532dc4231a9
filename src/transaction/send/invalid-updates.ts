import type { ClientWrite } from '../item-forms.ts'

/*
 * Finds the mistakes in an update that DynamoDB rejects, but that the emulator dynoxide accepts inside a transaction.
 * The emulator reports other mistakes itself, so this is not a complete parser.
 */

/** A path that an update changes. Messages quote only `text`, because a placeholder can stand for customer data. */
type Path = { readonly text: string; readonly steps: readonly (string | number)[] }

type Update = NonNullable<ClientWrite['Update']>

const PLACEHOLDERS = ['ExpressionAttributeNames', 'ExpressionAttributeValues'] as const
const ARGUMENTS = /\([^()]*\)/g
const BEFORE_PATH = /,|(?<![#:.])\b(?:SET|REMOVE|ADD|DELETE)\b/i
const PATH = /^#?\w+(?:\s*\.\s*#?\w+|\s*\[\s*\d+\s*\])*/
const STEP = /\[\s*(\d+)|#?\w+/g

/** Returns each such mistake with its fix. Other actions than updates are checked only for empty placeholders. */
export function describeInvalidUpdate({ Update, Put, Delete, ConditionCheck }: ClientWrite): readonly string[] {
  const action = Update ?? Put ?? Delete ?? ConditionCheck
  const mistakes: string[] = []
  const add = (mistake: string, fix: string): void => {
    mistakes.push(`${mistake}. DynamoDB rejects that, although the emulator accepts it. ${fix}.`)
  }

  for (const name of PLACEHOLDERS)
    if (action?.[name] && Object.keys(action[name]).length === 0) add(`has an empty ${name}`, 'Leave it out')
  if (!Update) return mistakes

  const paths = changedPaths(Update)
  for (const [n, path] of paths.entries()) {
    const [attribute = ''] = path.steps
    if (Object.hasOwn(Update.Key ?? {}, attribute))
      add(`changes the key attribute '${attribute}'`, 'Remove it from the UpdateExpression')

    const earlier = paths.slice(0, n).find((other) => overlap(other, path))
    if (earlier !== undefined)
      add(`changes the overlapping paths '${earlier.text}' and '${path.text}'`, 'Combine them into one action')
  }
  return mistakes
}

function changedPaths({ UpdateExpression, ExpressionAttributeNames: names }: Update): readonly Path[] {
  return withoutArguments(String(UpdateExpression ?? ''))
    .split(BEFORE_PATH)
    .flatMap((action) => PATH.exec(action.trim())?.[0] ?? [])
    .map((text) => ({
      text,
      steps: Array.from(text.matchAll(STEP), ([name, index]) => {
        if (index !== undefined) return Number(index)
        return name.startsWith('#') ? (names?.[name] ?? name) : name
      }),
    }))
}

/** Removes the arguments of functions such as `if_not_exists`, whose commas do not separate actions. */
function withoutArguments(expression: string): string {
  const shorter = expression.replace(ARGUMENTS, ' ')
  return shorter === expression ? expression : withoutArguments(shorter)
}

/** Whether the paths are equal, or one is inside the other. */
function overlap(one: Path, other: Path): boolean {
  return one.steps.slice(0, other.steps.length).every((step, n) => step === other.steps[n])
}
