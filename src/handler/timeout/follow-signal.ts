/** A batch can have thousands of handler calls. They share one listener, because adding a listener takes linear time. */
const followersOf = new WeakMap<AbortSignal, AbortController[]>()

/**
 * Aborts `follower` when `source` aborts, with the same reason. `source` keeps its followers in memory, so it must not
 * outlive its invocation.
 *
 * `AbortSignal.any` would leak. Node keeps such a signal while it has a listener and its sources exist, and a handler's
 * listener usually keeps the sources alive through `ctx`.
 */
export function followSignal(source: AbortSignal, follower: AbortController): void {
  if (source.aborted) follower.abort(source.reason)
  else (followersOf.get(source) ?? listenTo(source)).push(follower)
}

function listenTo(source: AbortSignal): AbortController[] {
  const followers: AbortController[] = []
  followersOf.set(source, followers)
  source.addEventListener('abort', () => {
    for (const follower of followers) follower.abort(source.reason)
  })
  return followers
}
