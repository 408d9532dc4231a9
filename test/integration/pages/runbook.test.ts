import { paginateScan } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { createOutbox } from '../../../src/index.ts'
import { readCommands } from '../../support/project/pages.ts'
import { openPage } from './open-page.ts'

const PAGE = 'docs/operate/runbook.md'

describe('the check before the table of a failed first deployment is deleted', async () => {
  const [command = ''] = await readCommands(`${PAGE}#a-first-deployment-has-failed`)
  const flagValue = (flag: string): string => new RegExp(` --${flag} '([^']+)'`).exec(command)?.[1] ?? ''

  /** Opens tables after a sweep. `count` sends the command's request with one item in a page, and adds the pages up. */
  async function openSwept() {
    const page = await openPage(PAGE, { orders: ['id'] })
    const { aws } = page
    const sweeper = await aws.startSweeper({ queue: await aws.createQueue('orders') })
    await sweeper.run()
    await sweeper.stop()
    const count = async (TableName = aws.outboxTable): Promise<number> => {
      const input = {
        TableName,
        Select: 'COUNT' as const,
        FilterExpression: flagValue('filter-expression'),
        ExpressionAttributeValues: JSON.parse(flagValue('expression-attribute-values')),
      }
      let sum = 0
      for await (const { Count = 0 } of paginateScan({ client: aws.dynamo, pageSize: 1 }, input)) sum += Count
      return sum
    }
    return { ...page, count }
  }

  // With `--output text`, the AWS CLI prints a number for each page, also before a request fails.
  it('reads consistently, and prints one sum for all pages', () => {
    expect(command).toContain(' --select COUNT --consistent-read --query Count --output json ')
    expect(command).not.toMatch(/--(no-paginate|max-items|limit)|\|/)
  })

  it('counts 0 in a table that has only been swept', async () => {
    const { aws, read, count } = await openSwept()
    expect((await read(aws.outboxTable)).map(({ pk }) => pk).toSorted()).toEqual(['H#routes', 'H#sweeper'])
    expect(await count()).toBe(0)
  })

  it('counts an event, and the pointer of a timer', async () => {
    const { count } = await openSwept()
    const timer = { source: 'shop', type: 'order.unpaid', timer: 'unpaid/17', deliverAt: Date.now() + 3_600_000 }
    await createOutbox().transact({ events: [{ ...timer, data: {} }] })
    expect(await count()).toBe(2)
  })

  it('counts the items of a table that has no `pk`', async () => {
    const { put, count } = await openSwept()
    await put('orders', { id: '17' })
    expect(await count('orders')).toBe(1)
  })
})
