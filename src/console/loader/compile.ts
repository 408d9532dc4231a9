import { dirname, isAbsolute } from 'node:path'
import type * as Esbuild from 'esbuild'
import type { TsconfigResult } from 'get-tsconfig'
import { PACKAGE_VERSION } from '../../base/version.ts'
import type { Cache } from './cache.ts'
import { nearestConfig, nearestOptions, tsconfigOf } from './tsconfig-of.ts'

type CompileResult = Pick<Esbuild.TransformResult, 'code' | 'map' | 'warnings'>
/** Stands in for esbuild's `transformSync`, as tsx calls it. */
export type Compile = (source: string, options: Esbuild.TransformOptions) => CompileResult

/** Compiles each file with its nearest tsconfig. Uses `fallback` for a file whose syntax that tsconfig does not enable. */
export function withNearestTsconfig(esbuild: typeof Esbuild, cache: Cache, fallback: Compile): Compile {
  return (source, options) => {
    const { sourcefile = '' } = options
    const compilerOptions = nearestOptions(dirname(sourcefile))
    const inputs = [PACKAGE_VERSION, esbuild.version, source, options, compilerOptions]
    const compile = (): CompileResult => build(esbuild, source, options)

    try {
      const compiled = compilerOptions === undefined ? compile() : cache(sourcefile, inputs, compile)
      return lacksJsxRuntime(esbuild, compiled.code) ? fallback(source, options) : compiled
    } catch {
      return fallback(source, options)
    }
  }
}

/** Only a build lets esbuild read a tsconfig and what it extends. A transform has no access to files. */
function build(esbuild: typeof Esbuild, contents: string, options: Esbuild.TransformOptions): CompileResult {
  const { tsconfigRaw: _, ...withoutTsconfig } = options
  const { sourcefile = '', loader = 'default', banner = '', footer = '', ...common } = withoutTsconfig
  const tsconfig = isAbsolute(sourcefile) ? nearestConfig(dirname(sourcefile)) : undefined
  if (tsconfig === undefined) return esbuild.transformSync(contents, withoutTsconfig)

  const { outputFiles, warnings } = esbuild.buildSync({
    ...common,
    stdin: { contents, sourcefile, loader },
    tsconfig,
    banner: { js: banner },
    footer: { js: footer },
    sourcemap: 'external',
    outfile: 'out.js',
    write: false,
    logLevel: 'silent',
  })

  const output = (extension: string): string => outputFiles.find(({ path }) => path.endsWith(extension))?.text ?? ''
  return { code: output('.js'), map: output('.map'), warnings }
}

/** Without a `jsx` option, esbuild calls `React.createElement`, even in a file that does not import `React`. */
function lacksJsxRuntime(esbuild: typeof Esbuild, code: string): boolean {
  const factory = 'React.createElement'
  const marker = '__undeclaredReact'
  // `define` replaces only names that the file does not declare.
  return code.includes(factory) && esbuild.transformSync(code, { define: { [factory]: marker } }).code.includes(marker)
}

/** Compiles all files with the working directory's tsconfig, and adds the syntax that the package of `entry` enables. */
export function withSharedTsconfig(esbuild: typeof Esbuild, entry: string): Compile {
  const root = tsconfigOf(process.cwd())
  const own = tsconfigOf(dirname(entry))
  const syntax = own === undefined || own.path === root?.path ? {} : enabledSyntax(own)
  if (Object.keys(syntax).length === 0) return esbuild.transformSync

  // Other packages may import types without `import type`.
  const compilerOptions = { ...root?.config.compilerOptions, verbatimModuleSyntax: false, ...syntax }
  const tsconfigRaw = JSON.stringify({ compilerOptions })
  return (source, options) => esbuild.transformSync(source, { ...options, tsconfigRaw })
}

/** The options that enable legacy decorators, legacy class fields or a JSX runtime. */
function enabledSyntax({ config: { compilerOptions = {} } }: TsconfigResult): object {
  const { experimentalDecorators, useDefineForClassFields, target = '' } = compilerOptions
  const definesFields = useDefineForClassFields ?? !/^es(\d|201\d|202[01])$/i.test(target)
  const jsx = Object.entries(compilerOptions).filter(
    ([name, value]) => name.startsWith('jsx') && value !== 'preserve' && value !== 'react-native',
  )

  return {
    ...(experimentalDecorators && { experimentalDecorators }),
    ...(!definesFields && { useDefineForClassFields: false }),
    ...Object.fromEntries(jsx),
  }
}
