// Code that consumers bundle imports these from here, because esbuild repeats a built-in's import for every file.
// biome-ignore lint/performance/noBarrelFile: this re-exports one built-in module, and loads nothing else
export { isDeepStrictEqual, types } from 'node:util'
