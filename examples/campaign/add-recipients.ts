import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocument } from '@aws-sdk/lib-dynamodb'

const db = DynamoDBDocument.from(new DynamoDBClient())

/** Gives a campaign `count` made-up recipients. */
export async function handler({ campaignId, count }: { campaignId: string; count: number }) {
  const put = (n: number) => ({
    Put: {
      TableName: process.env.CAMPAIGNS_TABLE,
      Item: { pk: `recipients/${campaignId}`, sk: `r${n}`, email: `${n}@example.org` },
    },
  })
  for (let first = 0; first < count; first += 100)
    await db.transactWrite({
      TransactItems: Array.from({ length: Math.min(100, count - first) }, (_, n) => put(first + n)),
    })
}
