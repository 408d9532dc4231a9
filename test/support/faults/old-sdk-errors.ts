type Client = { send: (...given: never[]) => Promise<unknown> }

/** Lets a client throw as SDK 3.600 does if it cannot parse a response: only `$response` has the status. */
export function withOldErrors<Given extends Client>(client: Given): Given {
  const send = client.send.bind(client)
  client.send = (...given) =>
    send(...given).catch((error) => {
      if (error instanceof SyntaxError) Object.assign(error, { $metadata: { attempts: 1, totalRetryDelay: 0 } })
      throw error
    })
  return client
}
