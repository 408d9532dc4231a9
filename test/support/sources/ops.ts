export * from '../../../src/ops/index.ts'
