import { globSync, readFileSync, writeFileSync } from 'node:fs'

/** Rewrites each file that matches, and names those that have changed. */
export function rewrite(patterns: string | readonly string[], change: (text: string) => string): void {
  for (const file of globSync(patterns).sort()) {
    const before = readFileSync(file, 'utf8')
    const after = change(before)
    if (after === before) continue
    writeFileSync(file, after)
    console.log(`Changed ${file}`)
  }
}

/** Writes the version of package.json into the source and the examples. They name a tarball until `repository` is set. */
export function copyVersion(): void {
  const { version, repository } = JSON.parse(readFileSync('package.json', 'utf8'))
  const dependency = repository === undefined ? `file:../../dynamodb-outbox-${version}.tgz` : `^${version}`
  rewrite('src/base/version.ts', (text) => text.replace(/(?<=PACKAGE_VERSION = ')[^']*/, version))
  rewrite('examples/*/package.json', (text) => text.replace(/(?<="dynamodb-outbox": ")[^"]*/, dependency))
}
