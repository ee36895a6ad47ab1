import { expect, onTestFinished, test } from 'vitest';
import { Shop } from './support/shop.js';

test("the recipe's test of transactions passes without a database server", async () => {
  const shop = await Shop.create('pglite');
  onTestFinished(() => shop.remove());
  // Its last command runs that test, and a command that fails rejects.
  await expect(shop.follow('pglite')).resolves.toBeUndefined();
});
