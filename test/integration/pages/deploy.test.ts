import { it } from 'vitest'
import { expectShop, synthesizeApp } from './synthesize-app.ts'

const PAGE = 'docs/guides/deploy.md'

const APP = `
import { App } from 'aws-cdk-lib'
import { ShopStack } from './shop-stack.ts'
new ShopStack(new App(), 'Shop')
`

it('the stack sends the events of one function to the other', { timeout: 60_000 }, async () => {
  const functions = { 'place-order.ts': '' }
  expectShop((await synthesizeApp(PAGE, 'app.ts', { 'app.ts': APP, ...functions }))('Shop'))
})
