import { LOCAL_ACCOUNT, LOCAL_REGION } from '../lambda-events.ts'

/**
 * Returns the fields of a Lambda context for one local invocation, as plain data that a child process can receive.
 * Callback-style handlers are not supported, so it has no `done`, `succeed` or `fail`.
 */
export function contextFields(functionName: string, awsRequestId: string) {
  return {
    functionName,
    functionVersion: '$LATEST',
    invokedFunctionArn: `arn:aws:lambda:${LOCAL_REGION}:${LOCAL_ACCOUNT}:function:${functionName}`,
    memoryLimitInMB: '512',
    awsRequestId,
    logGroupName: `/aws/lambda/${functionName}`,
    logStreamName: `1970/01/01/[$LATEST]${'0'.repeat(32)}`,
    callbackWaitsForEmptyEventLoop: true,
  } as const
}
