import { dirname, isAbsolute, resolve } from 'node:path'
import { isFileIncluded, resolvePathAlias, type TsconfigResult } from 'get-tsconfig'

/**
 * Builds a single tsconfig for a monorepo, because tsx compiles all files with the same one.
 *
 * The result extends `root`, the tsconfig in the working directory. It adds the syntax options, such as decorators or
 * JSX, from `own`, the tsconfig of the package that contains `file`. It never disables syntax that `root` enables.
 * Returns undefined if `root` alone is enough.
 */
export function mergeTsconfigs(
  file: string,
  own: TsconfigResult,
  root: TsconfigResult | undefined,
): object | undefined {
  const applied = root !== undefined && isFileIncluded(root, file) ? enabledSyntax(root) : {}
  const needed = enabledSyntax(own)
  if (Object.keys(needed).every((name) => needed[name] === applied[name])) return undefined
  const folder = root === undefined ? process.cwd() : dirname(root.path)
  const { include = [], files = [] } = root?.config ?? {}
  const patterns = [`${dirname(own.path)}/**/*`, '**/*', ...include, ...files]
  return {
    extends: root?.path,
    // Turn off `verbatimModuleSyntax`. The merged tsconfig also covers other packages, whose files may import types
    // without `import type`.
    compilerOptions: { ...(root && absoluteAliases(root)), verbatimModuleSyntax: false, ...needed },
    include: patterns.map((pattern) => resolve(folder, pattern).replaceAll('\\', '/')),
    exclude: [],
  }
}

/** The options that enable legacy decorators, legacy class fields or a JSX runtime. */
function enabledSyntax({ config: { compilerOptions = {} } }: TsconfigResult): Readonly<Record<string, unknown>> {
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

/**
 * Makes the root tsconfig's `baseUrl` and `paths` independent of its location. The merged tsconfig is saved in a
 * temporary folder, where `${configDir}` would resolve to the wrong place.
 */
function absoluteAliases(root: TsconfigResult): object {
  const { baseUrl, paths = {} } = root.config.compilerOptions ?? {}
  return {
    ...(baseUrl !== undefined && { baseUrl: resolve(dirname(root.path), baseUrl) }),
    ...(Object.values(paths).flat().some(isAbsolute) && {
      paths: Object.fromEntries(Object.keys(paths).map((alias) => [alias, resolvePathAlias(root, alias)])),
    }),
  }
}
