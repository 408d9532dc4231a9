// Code that ends up in a consumer's bundle imports `node:util` through this file. esbuild emits a separate import
// statement for every file that imports a built-in module, so one shared import keeps the bundle smaller.
// biome-ignore lint/performance/noBarrelFile: this re-exports one built-in module, and loads nothing else
export { isDeepStrictEqual, types } from 'node:util'
