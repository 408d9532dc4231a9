/**
 * Fails a test if one of its assertions has failed, even if the error was caught. The product catches what a handler, a hook
 * or a client throws, so an assertion in one of those would otherwise prove nothing. Only `expect.poll` may fail and try again.
 */
import { afterAll, beforeEach, chai, expect } from 'vitest'

type Failures = { first?: unknown }
type Matcher = (this: object, ...args: unknown[]) => unknown

const { prototype } = chai.Assertion

function watchAssertions(): Failures {
  const failures: Failures = {}
  const recordAndThrow = (error: unknown): never => {
    failures.first ??= error
    throw error
  }
  const watch = (matcher: Matcher): Matcher =>
    new Proxy(matcher, {
      apply(target, assertion, args) {
        try {
          return Reflect.apply(target, assertion, args)
        } catch (error) {
          if (assertion !== undefined && chai.util.flag(assertion, 'poll')) throw error
          return recordAndThrow(error)
        }
      },
    })
  for (const name of Object.getOwnPropertyNames(prototype))
    if (/^to[A-Z]/.test(name)) Reflect.set(prototype, name, watch(Reflect.get(prototype, name)))
  // `expect.unreachable` calls `assert.fail`.
  for (const owner of [expect, chai.assert]) Reflect.set(owner, 'fail', watch(owner.fail as Matcher))

  // If the promise settles the wrong way, these two fail without calling a matcher.
  for (const name of ['resolves', 'rejects']) {
    const original = Object.getOwnPropertyDescriptor(prototype, name)?.get
    Object.defineProperty(prototype, name, {
      get() {
        const given: unknown = chai.util.flag(this, 'object')
        // `rejects` also takes a function, which must run only once.
        const subject: unknown = name === 'rejects' && typeof given === 'function' ? given() : given
        chai.util.flag(this, 'object', subject)
        const assertion = original?.call(this)
        if (!(subject instanceof Promise)) return assertion
        const failure = new Error(`The promise of \`expect(…).${name}\` has settled the other way`)
        const settled =
          (as: string) =>
          (outcome: unknown): void => {
            if (as !== name) failures.first ??= failure
            // The failure has reached a test that expects it, so it was not swallowed.
            else if (name === 'rejects' && outcome === failures.first) failures.first = undefined
          }
        subject.then(settled('resolves'), settled('rejects'))
        return assertion
      },
    })
  }
  return failures
}

// Vitest runs this file again for each test file, but the files of a worker share their matchers.
const FAILURES = Symbol.for('failed assertions')
const failures: Failures = Reflect.get(globalThis, FAILURES) ?? watchAssertions()
Reflect.set(globalThis, FAILURES, failures)

function takeFailure(): unknown {
  const { first } = failures
  failures.first = undefined
  return first
}

beforeEach(({ onTestFinished }) => {
  // The first of these callbacks runs last, after the test's own clean-up.
  onTestFinished(({ task }) => {
    const failure = takeFailure()
    if (failure !== undefined && task.result?.state !== 'fail') throw failure
  })
})

// A failure after the file's last test would otherwise be lost, or be blamed on the next file.
afterAll(() => {
  const failure = takeFailure()
  if (failure !== undefined) throw failure
})
