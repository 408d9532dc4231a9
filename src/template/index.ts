export { encryptionKey, vpc } from './access.ts'
export type { Template } from './cloudformation.ts'
export { alarmTopic, restore } from './redirect.ts'
export { keepRelayed, reservedConcurrency, throwawayStage } from './settings.ts'
