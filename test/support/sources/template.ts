export * from '../../../src/template/index.ts'
