import { spawnSync } from 'node:child_process'
import { globSync, readFileSync } from 'node:fs'
import { expect, it } from 'vitest'

const QUOTED = /\\.|'[^']*'|"(?:\\.|[^"\\])*"/gs
/** `--yes`, and the commands of other tools that delete without asking. */
const CONFIRMED = /dynamodb-outbox .*--yes\b|aws \w+ (delete|purge)-|--no-deletion-protection|cdk destroy .*--force/

/** Whether such a command stands beside a dry run or a read, whose output nobody could check first. */
function confirmsUnread(unquoted: string): boolean {
  const commands = unquoted.split(/[\n;|&]/).filter((command) => /\b(dynamodb-outbox|aws|cdk) /.test(command))
  const confirmed = commands.filter((command) => CONFIRMED.test(command))
  return confirmed.length > 0 && confirmed.length < commands.length
}

/** What goes wrong if the text is pasted into an interactive bash or zsh, which differs from running it as a script. */
function pasteProblems(text: string): readonly string[] {
  const unquoted = text.replace(QUOTED, '_')
  const expanded = text.replace(QUOTED, (part) => (part.startsWith('"') ? part : '_'))
  const problems = {
    'zsh passes a comment as arguments. Move it into the text, or quote the #': unquoted.includes('#'),
    'a <placeholder> redirects. Quote it': /<\w[\w -]*>/.test(unquoted),
    'zsh rejects a pattern that matches no file. Quote it': /(?<!\$)\?|\[\S|(?<!\/)\*/.test(unquoted),
    '! expands the history. Use single quotes': /![^\s=]/.test(expanded),
    'zsh reads a modifier or an index after a variable. Put its name in braces': /\$\w+(:[a-z]|\[)/i.test(expanded),
    'a prompt is not a command. Remove it': /^\s*[$%] /m.test(unquoted),
    '--yes or a deletion is pasted together with a dry run or a read. Give it a block of its own':
      confirmsUnread(unquoted),
    'the syntax is invalid': spawnSync('bash', ['-n', '-c', text]).status !== 0,
  }
  return Object.entries(problems).flatMap(([problem, isFound]) => (isFound ? [problem] : []))
}

it('every shell block can be pasted into bash and zsh', () => {
  const pages = globSync(['*.md', '{.github,docs,examples,test}/**/*.md'], { exclude: ['**/node_modules'] })
  const blocks = pages.flatMap((page) => {
    const found = readFileSync(page, 'utf8')
      .replace(/^ *> ?/gm, '')
      .matchAll(/^ *```(?:sh|bash|zsh|shell|console)\n(.*?)^ *```$/gms)
    return Array.from(found, ([, text = '']) => ({ page, text, problems: pasteProblems(text) }))
  })
  expect(blocks.length).toBeGreaterThan(50)
  expect(blocks.filter(({ problems }) => problems.length > 0)).toEqual([])
})

it.each([
  'npm run demo   # a shop',
  '# first\nnpm test',
  'aws dynamodb scan --table-name <table> --select COUNT',
  'aws cloudformation describe-stacks --query Stacks[0].StackId',
  'curl localhost/?id=1',
  'npx dynamodb-outbox list --type order.*',
  'node -e "if (!done) run()"',
  'echo "$ACCOUNT:table"',
  '$ npm test',
  'aws dynamodb scan --table-name a\naws dynamodb delete-table --table-name a',
  "echo it's",
  'npx dynamodb-outbox redrive --all\nnpx dynamodb-outbox redrive --all --yes',
  'npx dynamodb-outbox redrive --all \\\n  --yes\nnpx dynamodb-outbox doctor',
  'npx dynamodb-outbox status && npx dynamodb-outbox resume shop --yes',
])('reports a block that cannot be pasted: %j', (text) => {
  expect(pasteProblems(text)).toHaveLength(1)
})
