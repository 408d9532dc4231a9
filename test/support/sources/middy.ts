export * from '../../../functions/middleware.ts'
