export * from '../../../src/relay/index.ts'
