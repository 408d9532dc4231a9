import { openWiredShop } from './wired-shop.ts'

type Options = Parameters<typeof openWiredShop>[0] & { readonly pages?: number; readonly perPage?: number }

/** A wired shop whose handler writes pages. Each page has events `mail.due`, and its cursor is `recipient-<page>@`. */
export function openCampaign({ pages = 5, perPage = 2, ...options }: Options = {}) {
  const shop = openWiredShop({ names: ['fan'], ignore: ['mail.due'], ...options })
  const campaign = {
    /** The pages that were committed, as `handler page`. */
    written: [] as string[],
    /** This page throws. */
    failAt: undefined as number | undefined,
    /** Runs before the commit of each page. */
    before: (_page: number): unknown => undefined,
  }
  shop.handle = async ({ handler, event, ctx }) => {
    const page = ctx.cursor === undefined ? 1 : Number(/\d+/.exec(ctx.cursor.after)) + 1
    await campaign.before(page)
    if (page === campaign.failAt) throw new Error('the list is broken')
    const events = Array.from({ length: perPage }, (_, n) => ({
      source: 'mail',
      type: 'mail.due',
      key: `${event.key}/${page}/${n}`,
      data: `address-${page}!`,
    }))
    await ctx.commit([], { events, next: page < pages && { after: `recipient-${page}@` } })
    campaign.written.push(`${handler} ${page}`)
  }
  return Object.assign(campaign, { shop })
}

/** A campaign that is a dead letter after two of its five pages. The cause is fixed. */
export async function openDeadCampaign(options: Options = {}) {
  const campaign = openCampaign(options)
  campaign.failAt = 3
  const [id] = await campaign.shop.order(['a'], 'g')
  campaign.failAt = undefined
  return Object.assign(campaign, { id })
}
