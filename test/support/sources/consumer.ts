export * from '../../../src/consumer/index.ts'
