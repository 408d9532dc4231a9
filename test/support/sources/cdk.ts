export * from '../../../cdk/index.ts'
