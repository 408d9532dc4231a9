/** The name of the shop's table. Its partition key is `pk`, and it has no sort key. */
export const shopTable: string = process.env.SHOP_TABLE ?? ''

if (shopTable === '') throw new Error('SHOP_TABLE is not set in the environment of this function.')
