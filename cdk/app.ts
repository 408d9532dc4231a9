/** `npx cdk deploy` in this repository deploys the sample shop, with the constructs of this folder. */
import '../examples/shop/app.ts'
