import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingHttpHeaders } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { makeCertificate } from '../backends/security/support/certificates.js';
import { codeBlocks } from '../docs/pages.js';
import { eventually, Shop } from './support/shop.js';

let shop: Shop;

beforeAll(async () => {
  shop = await Shop.create('webhooks');
  // This also runs the page's test of the three days.
  await shop.follow('webhooks');
  shop.addFixture('webhook-routes.ts');
  await shop.run('npm run build');
});

afterAll(() => shop.remove());

test('the script prints what the page shows', async () => {
  const shown = codeBlocks(readFileSync('docs/recipes/webhooks.md', 'utf8')).find(
    ({ language }) => language === 'text',
  );
  expect(await shop.run('RUN_WORKER=true node dist/try-webhooks')).toContain(shown.code);
});

test('the three days hold for a backlog', async () => {
  shop.copy('test/recipes/support/webhook-backlog.e2e-spec.ts', 'test/backlog.e2e-spec.ts');
  await expect(shop.run('npm run test:e2e -- backlog')).resolves.toBeDefined();
});

/** Starts two workers, and a receiver that responds with the status in the path of the URL. */
async function start() {
  const { cert, key, certFile } = makeCertificate(shop.folder, 'receiver', ['DNS:localhost']);
  const received: { path: string; body: string; headers: IncomingHttpHeaders }[] = [];
  const server = createServer({ cert, key }, (request, response) => {
    void text(request).then((body) => {
      received.push({ path: request.url, body, headers: request.headers });
      response.writeHead(Number(request.url.slice(1)), { connection: 'close' }).end();
    });
  }).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const origin = `https://localhost:${(server.address() as AddressInfo).port}`;
  for (const _ of [1, 2])
    shop.start(['dist/worker', '--queue=webhooks:50'], { NODE_EXTRA_CA_CERTS: certFile });
  const { post } = await shop.startWeb();

  async function create(url: string) {
    const { id, secret } = await (await post('/endpoints', { url })).json();
    return {
      secret,
      send: async (order: number) => (await post(`/endpoints/${id}/send`, { order: String(order) })).text(),
      replay: () => post(`/endpoints/${id}/replay`),
      moveTo: (url: string) => shop.database.query(`update endpoints set url = '${url}' where id = '${id}'`),
      reason: async () =>
        (await shop.database.query(`select * from endpoints where id = '${id}'`))[0].disabled_reason,
    };
  }
  const ordersAt = (path: string) =>
    received.filter((each) => each.path === path).map(({ body }) => Number(JSON.parse(body).order));
  return { origin, received, ordersAt, create, post };
}

test('a disabled endpoint gets its webhooks signed and in order at a corrected URL, and holds up no other', async () => {
  const { origin, received, ordersAt, create } = await start();
  const [gone, healthy] = [await create(`${origin}/410`), await create(`${origin}/200`)];
  const ids = [await gone.send(1), await gone.send(2)];
  await eventually(async () => expect(await gone.reason()).toContain('410'));
  ids.push(await gone.send(3));
  await healthy.send(9);
  await eventually(() => expect(ordersAt('/200')).toEqual([9]));

  await gone.moveTo(`${origin}/204`);
  const replaying = gone.replay();
  for (const order of [4, 5, 6]) ids.push(await gone.send(order));
  await replaying;
  await eventually(() => expect(ordersAt('/204')).toHaveLength(6));

  expect(ordersAt('/410')).toEqual([1]);
  expect(ordersAt('/204')).toEqual([1, 2, 3, 4, 5, 6]);
  expect(await gone.reason()).toBeNull();
  for (const [index, { body, headers }] of received.filter(({ path }) => path === '/204').entries()) {
    const signed = `${ids[index]}.${String(headers['x-timestamp'])}.${body}`;
    expect(headers).toMatchObject({
      'idempotency-key': ids[index],
      'x-signature': createHmac('sha256', gone.secret).update(signed).digest('hex'),
    });
  }
});

test('a webhook that gets a 429 blocks the next one until it is cancelled', async () => {
  const { origin, ordersAt, create, post } = await start();
  const endpoint = await create(`${origin}/429`);
  const job = await endpoint.send(1);
  await endpoint.send(2);
  await eventually(() => expect(ordersAt('/429').length).toBeGreaterThan(1));
  expect(ordersAt('/429')).not.toContain(2);
  expect(await endpoint.reason()).toBeNull();

  await post('/endpoints/skip', { job });
  await endpoint.moveTo(`${origin}/204`);
  await eventually(() => expect(ordersAt('/204')).toEqual([2]));
});

test('an endpoint without a valid https URL is disabled, and gets nothing', async () => {
  const { origin, received, create } = await start();
  for (const url of ['not a URL', `${origin.replace('https', 'http')}/204`]) {
    const endpoint = await create(url);
    await endpoint.send(1);
    await eventually(async () => expect(await endpoint.reason()).toContain('URL'));
  }
  expect(received).toEqual([]);
});
