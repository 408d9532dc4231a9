import { execFileSync } from 'node:child_process'
import { copyVersion, rewrite } from './files.ts'

/**
 * `npm run first-release -- <owner>/<repository>` names the repository in package.json, and makes the manual and the examples
 * install the package by name. It publishes nothing.
 */

const [named = '', ...more] = process.argv.slice(2)
const [, repository] =
  /^(?:https:\/\/github\.com\/|git@github\.com:)?([\w-]+\/[\w.-]+?)(?:\.git)?\/?$/.exec(named) ?? []
if (repository === undefined || repository.startsWith('OWNER/') || more.length > 0) {
  console.error('Name your GitHub repository, with your own account: npm run first-release -- OWNER/dynamodb-outbox')
  process.exit(2)
}

const url = `https://github.com/${repository}`
const fields = [
  'repository.type=git',
  `repository.url=git+${url}.git`,
  `homepage=${url}#readme`,
  `bugs.url=${url}/issues`,
]
execFileSync('npm', ['pkg', 'set', ...fields], { stdio: 'inherit' })
console.log('Changed package.json')
rewrite('.github/ISSUE_TEMPLATE/config.yml', (text) => text.replace(/https:\/\/github\.com\/[\w-]+\/[\w.-]+/g, url))
copyVersion()

rewrite(['README.md', 'docs/**/*.md', 'examples/README.md', 'examples/*/README.md'], (text) =>
  text
    .replace(/^<!-- until published -->\n.*?^<!-- end -->\n\n/gms, '')
    .replace(/--allow-build="dynamodb-outbox@\$OUTBOX_PACKAGE" /g, '')
    .replace(/"\$\{OUTBOX_PACKAGE:\?\}"/g, 'dynamodb-outbox'),
)
