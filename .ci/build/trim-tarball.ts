import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gunzipSync, gzipSync } from 'node:zlib'

/**
 * Runs after `npm pack`, and removes from the tarball's package.json what only a clone can use. A git URL needs the script
 * `prepare`. A tarball cannot run it, and npm would warn each user about it. The checksum that npm prints is from before this.
 */

const manifest = readFileSync('package.json')
const { scripts: _, devDependencies: __, allowScripts: ___, ...shipped } = JSON.parse(String(manifest))
const file = join(process.env['npm_config_pack_destination'] ?? '.', `${shipped.name}-${shipped.version}.tgz`)

// A dry run writes no file.
if (existsSync(file)) {
  const tar = gunzipSync(readFileSync(file))
  const start = tar.indexOf(manifest)
  if (start >= 0) {
    // Spaces keep the length that the header of the entry has.
    tar.fill(' ', start, start + manifest.length).write(`${JSON.stringify(shipped, null, 2)}\n`, start)
    writeFileSync(file, gzipSync(tar, { level: 9 }))
  }
}
