import { gzipSync } from 'node:zlib'
import { build, type Plugin } from 'esbuild'

/** A file, or the text of one. */
export type Source =
  | { readonly entryPoints: string[] }
  | { readonly stdin: { readonly contents: string; readonly resolveDir: string } }
/**
 * `gzip` is the compressed size in bytes. `clients` is a program that contains only the AWS clients and commands of
 * this bundle. `files` are the files whose code is in it.
 */
export type Bundle = {
  readonly code: Uint8Array
  readonly gzip: number
  readonly clients: Source
  readonly files: readonly string[]
}

/**
 * Loads Node's own modules as `require` does: only when the code that needs them runs. An `import` would load all at the
 * start, and read each of their exports. For `node:http`, that loads a second HTTP client.
 */
const REQUIRE_BUILTINS: Plugin = {
  name: 'require-builtins',
  setup: (plugin) => {
    plugin.onResolve({ filter: /^node:/ }, ({ path }) => ({ path, namespace: 'builtin' }))
    plugin.onLoad({ filter: /^/, namespace: 'builtin' }, ({ path }) => ({
      contents: `module.exports = process.getBuiltinModule('${path}')`,
    }))
  },
}

/** Bundles one of the functions in this folder as it is shipped, or the `clients` of such a bundle. */
export function bundleFunction(what: string | Source): Promise<Bundle> {
  const source = typeof what === 'string' ? { entryPoints: [`${import.meta.dirname}/${what}.ts`] } : what
  return bundle(source, [REQUIRE_BUILTINS])
}

/** Bundles a program as a minified ES module for Node 24 on Lambda. */
export async function bundle(source: Source, plugins: Plugin[] = []): Promise<Bundle> {
  const { outputFiles, metafile } = await build({
    ...source,
    plugins,
    bundle: true,
    write: false,
    metafile: true,
    minify: true,
    format: 'esm',
    platform: 'node',
    target: 'node24',
    // Take the ES modules of the SDK, because esbuild can leave out their unused parts. By default, it would take
    // CommonJS.
    mainFields: ['module', 'main'],
    legalComments: 'none',
    // CommonJS dependencies load Node's own modules with `require`.
    banner: { js: "import{createRequire}from'node:module';const require=createRequire(import.meta.url);" },
    logLevel: 'warning',
  })
  const [file] = outputFiles
  if (file === undefined) throw new Error('esbuild made no file')
  const used = Object.values(metafile.outputs)
    .flatMap(({ inputs }) => Object.keys(inputs))
    .filter((file) => !file.startsWith('builtin:'))
  return {
    code: file.contents,
    gzip: gzipSync(file.contents, { level: 9 }).length,
    clients: clientsAmong(used),
    files: used,
  }
}

/**
 * Finds files such as `…/@aws-sdk/client-sqs/dist-es/commands/SendMessageBatchCommand.js`. Returns a program that
 * contains only these.
 */
function clientsAmong(files: readonly string[]): Source {
  const parts = files.flatMap((file) => {
    const [, client, name] =
      /@aws-sdk\/(client-[\w-]+)\/dist-es\/(?:commands\/)?(\w+(?:Client|Command))\.js$/.exec(file) ?? []
    return name === undefined ? [] : `export { ${name} } from '@aws-sdk/${client}'`
  })
  return { stdin: { contents: parts.join('\n'), resolveDir: import.meta.dirname } }
}
