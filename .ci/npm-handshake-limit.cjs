// npm starts its `fetch-timeout` only after the TLS handshake, so one stalled handshake hangs an installation forever.
// `.ci/run` preloads this file to turn that into an error that npm retries. It leaves other programs alone.

if (/\/np[mx](-cli\.js)?$/.test(process.argv[1] ?? '')) {
  const tls = require('node:tls')
  const { connect } = tls
  const seconds = Number(process.env.HANDSHAKE_LIMIT_SECONDS || 30)

  /** @type {typeof connect} */
  tls.connect = (...args) => {
    const socket = connect(...args)
    const error = Object.assign(new Error(`The TLS handshake did not end in ${seconds} s`), { code: 'ETIMEDOUT' })
    const timer = setTimeout(() => socket.destroy(error), seconds * 1000).unref()
    return socket.once('secureConnect', () => clearTimeout(timer))
  }
}
