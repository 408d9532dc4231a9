import assert from 'node:assert/strict'
import { mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { copyRepository, ROOT, type } from '../deploy/shell.ts'

/** `npm run test:contributing` follows the recipes and release steps of CONTRIBUTING.md, in a copy of this repository. */

const folder = await mkdtemp(join(tmpdir(), 'outbox-recipes-'))
try {
  await copyRepository(folder)
  await symlink(join(ROOT, 'node_modules'), join(folder, 'node_modules'))
  const guide = await readFile(join(ROOT, 'CONTRIBUTING.md'), 'utf8')
  const recipes = guide.split(/^## /m).filter((part) => part.startsWith('Add '))
  if (recipes.length === 0) throw new Error('CONTRIBUTING.md has no recipe. The title of each begins with "Add".')
  for (const recipe of recipes) await follow(recipe)
  await prepareRelease(guide)
  // Only what a recipe can break. Its own `npm run fix` has run the linter.
  await type('npx tsc -p . && npm run check:project', folder)
} finally {
  await rm(folder, { recursive: true, force: true })
}

async function follow(recipe: string): Promise<void> {
  const [title] = recipe.split('\n')
  const start = performance.now()
  for (const [, language, text = ''] of recipe.matchAll(/^```(ts|diff|sh)\n(.*?)^```$/gms)) {
    if (language === 'sh') await type(`set -e\n${text}`, folder)
    // One block can change several files. Each part begins with the name of its file.
    else for (const part of text.split(/^(?= ?\/\/ \S+\.\w+$)/m)) await change(part, language === 'diff')
  }
  console.log(`${title}: works as printed, ${Math.round((performance.now() - start) / 1000)} s`)
}

/** Types the commands that change files before the first release. Then checks what would be published. */
async function prepareRelease(guide: string): Promise<void> {
  const [first] = /npm run first-release .*/.exec(guide) ?? []
  const [version] = /npm version 1\.2\.3 [\w -]+/.exec(guide) ?? []
  assert(first !== undefined && version !== undefined, 'CONTRIBUTING.md has both commands')
  await assert.rejects(type(first, folder), /with your own account/)
  await type(first.replace('OWNER', 'mistyped'), folder)
  // One day, 1.2.3 can be the real version.
  await type(`${first.replace('OWNER', 'example')} && ${version} --allow-same-version`, folder)
  await type(`sed -i '0,/^## \\[.*/s//## [1.2.3] - 2027-01-31/' CHANGELOG.md`, folder)
  await type('GITHUB_REPOSITORY=example/dynamodb-outbox node .github/release-notes.mjs v1.2.3', folder)
  await type('npx biome check package.json examples src/base/version.ts', folder)

  const firstScreen = (await readFile(join(folder, 'README.md'), 'utf8')).split('\n', 20).join('\n')
  assert.match(firstScreen, /^npm install dynamodb-outbox /m)
  assert.deepEqual(firstScreen.match(/https:\/\/\w+\.github\.io[^)]*/g), ['https://example.github.io/dynamodb-outbox/'])
  assert.match(await readFile(join(folder, 'examples/minimal/package.json'), 'utf8'), /"dynamodb-outbox": "\^1\.2\.3"/)
  assert.doesNotMatch(await readFile(join(folder, '.github/ISSUE_TEMPLATE/config.yml'), 'utf8'), /OWNER/)
  assert.doesNotMatch(await readFile(join(folder, 'CHANGELOG.md'), 'utf8'), /not in the npm registry/)
  console.log('The first release: works as printed')
}

async function change(part: string, isDiff: boolean): Promise<void> {
  const name = /^ ?\/\/ (\S+)\n/.exec(part)?.[1]
  if (name === undefined) throw new Error(`The name of the file is missing:\n${part}`)
  const file = join(folder, name)
  await mkdir(dirname(file), { recursive: true })
  await writeFile(file, isDiff ? applyDiff(await readFile(file, 'utf8'), part) : part)
}

/** Puts each `+` line below the line that stands above it in the diff. Other lines of the file may be left out there. */
function applyDiff(text: string, diff: string): string {
  const lines = text.split('\n')
  const [name, ...changes] = diff.split('\n')
  let next = 0
  for (const change of changes) {
    const line = change.slice(1)
    if (change.startsWith('+')) lines.splice(next++, 0, line)
    else if (line !== '') {
      const found = lines.indexOf(line, next)
      if (found < 0) throw new Error(`${name}: this line is not there, or not in this order:\n${line}`)
      next = found + 1
      if (change.startsWith('-')) lines.splice(--next, 1)
    }
  }
  return lines.join('\n')
}
