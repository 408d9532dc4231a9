import { execFileSync } from 'node:child_process'
import { copyVersion, rewrite } from './files.ts'

/**
 * `npm run first-release -- <owner>/<repository>` names the repository in package.json, and makes the manual and the examples
 * install the package by name. README also gets a link to the site. It publishes nothing.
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

rewrite(['README.md', 'CHANGELOG.md', 'docs/**/*.md', 'examples/README.md', 'examples/*/README.md'], (text) =>
  text
    .replace(/^<!-- until published -->\n.*?^<!-- end -->\n\n/gms, '')
    .replace(/"\$\{OUTBOX_PACKAGE:\?\}"/g, 'dynamodb-outbox'),
)

// GitHub Pages serves the repository `<owner>.github.io` at the root, and any other below its name.
const [owner = '', name = ''] = repository.split('/')
const host = `${owner.toLowerCase()}.github.io`
const site = `https://${host}/${name.toLowerCase() === host ? '' : `${name}/`}`

rewrite('README.md', (text) => {
  const [install] = /^npm install dynamodb-outbox .*/m.exec(text) ?? []
  if (install === undefined) throw new Error('README.md has no line that installs the package')
  const opening = `[Read and search the manual](${site}), or install the package:\n\n\`\`\`sh\n${install}\n\`\`\`\n\n`
  // A second run replaces what the first has added. The opening goes above the paragraph that leads to the first block.
  return text.replace(/^\[Read and search the manual\].*?^```\n\n/ms, '').replace(/^(?=(?:.+\n)+\n```)/m, opening)
})
