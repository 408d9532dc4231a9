import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { groupByPackage } from '../../functions/bundled-packages.ts'

type Notice = { readonly title: string; readonly license: string; readonly text: string }

const LEGAL_FILE = /^(licen[cs]e|notice|copying)/i
const RULE = '-'.repeat(80)

/** Returns the licenses and notices of all packages that these files belong to. Throws if a package has no license. */
export async function renderNotices(files: readonly string[]): Promise<string> {
  const notices = await Promise.all(Array.from(groupByPackage(files), ([folder, used]) => readNotice(folder, used)))
  const sections = Array.from(
    Map.groupBy(notices, ({ text }) => text),
    ([text, packages]) => {
      const titles = new Set(packages.map(({ title, license }) => `${title} (${license})`))
      return `${RULE}\n${[...titles].join('\n')}\n${RULE}\n\n${text}\n`
    },
  )
  return ['The bundles of dynamodb-outbox contain code of these packages.\n', ...sections].join('\n')
}

async function readNotice(folder: string, used: readonly string[]): Promise<Notice> {
  const read = (file: string): Promise<string> => readFile(join(folder, file), 'utf8')
  const { name, version, license } = JSON.parse(await read('package.json'))
  if (typeof license !== 'string') throw new Error(`${name} names no license, so it must not be bundled.`)
  const texts = await Promise.all((await readdir(folder)).filter((file) => LEGAL_FILE.test(file)).map(read))
  return { title: `${name} ${version}`, license, text: texts.join('\n').trim() || (await fromHeaders(used, license)) }
}

/** For a package without a license file: the copyright lines of its code, and where its license is. */
async function fromHeaders(files: readonly string[], license: string): Promise<string> {
  const texts = await Promise.all(files.map((file) => readFile(file, 'utf8')))
  const copyrights = new Set(texts.join('\n').match(/(?<=^\W+)Copyright .*/gm))
  return [...copyrights, `License: https://spdx.org/licenses/${license}`].join('\n')
}
