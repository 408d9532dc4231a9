import type { ChildProcess } from 'node:child_process'

/*
 * A script that loads a user's file shares its IPC channel with that file, and with `node --watch`, which reports each
 * import there. So the script wraps its messages, and the parent ignores all others.
 */

const ENVELOPE = 'dynamodb-outbox'

/** Code that defines `sendToParent(message, callback)`, which works even if the file replaces `process.send`. */
export const SEND_TO_PARENT = `const sendToParent = ((send) => (message, callback) => send({ '${ENVELOPE}': message }, callback))(process.send.bind(process))`

/** Calls `listener` with each message that the child's script passes to `sendToParent`. */
export function onScriptMessage<Message>(child: ChildProcess, listener: (message: Message) => void): void {
  child.on('message', (sent) => {
    const message: Message | undefined = Object(sent)[ENVELOPE]
    if (message !== undefined) listener(message)
  })
}
