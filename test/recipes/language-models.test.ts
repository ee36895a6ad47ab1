import { afterAll, beforeAll, expect, test } from 'vitest';
import { ScriptedModel } from '../support/scripted-model.js';
import { eventually, Shop } from './support/shop.js';

let shop: Shop;

beforeAll(async () => {
  shop = await Shop.create('language-models');
  shop.addFixture('header-login.ts');
  await shop.follow('language-models');
});

afterAll(() => shop.remove());

interface ServerEvent {
  readonly id?: string;
  readonly event?: string;
  readonly data: { step?: string; attempt?: number; text?: string; state?: string; result?: string };
}

/** The routes of the recipe, as one user calls them. */
function routesOf(url: string, user?: string) {
  const request = (path: string, init: RequestInit = {}) =>
    fetch(`${url}/drafts${path}`, {
      ...init,
      headers: { ...(user && { 'x-user': user }), ...(init.headers as object) },
    });
  const post = (path: string, body: Record<string, string>) =>
    request(path, { method: 'POST', body: new URLSearchParams(body) });

  /** Reads events until one is of the step `until`, or the stream ends. */
  async function read(id: string, { until = '', after = '' } = {}): Promise<ServerEvent[]> {
    const { body } = await request(`/${id}/events`, { headers: after ? { 'last-event-id': after } : {} });
    const events: ServerEvent[] = [];
    let rest = '';
    for await (const text of body.pipeThrough(new TextDecoderStream())) {
      const blocks = (rest + text).split('\n\n');
      rest = blocks.pop();
      for (const block of blocks) {
        const fields = Object.fromEntries([...block.matchAll(/^(\w+): (.*)/gm)].map((line) => line.slice(1)));
        events.push({ ...fields, data: JSON.parse(fields.data) });
        if (events.at(-1).data.step === until) return events;
      }
    }
    return events;
  }

  return {
    request,
    post,
    read,
    start: async (topic: string): Promise<string> => (await (await post('', { topic })).json()).id,
    review: async (id: string, approved: boolean) =>
      (await post(`/${id}/review`, { approved: String(approved) })).status,
  };
}

async function start() {
  const model = await ScriptedModel.start();
  const env = { MODEL_URL: model.url, MODEL_KEY: 'key', MODEL_NAME: 'scripted' };
  const startWorker = () => shop.start(['dist/worker', '--queue=drafts:50'], env);
  const worker = startWorker();
  const { url } = await shop.startWeb(env);
  return { model, worker, startWorker, as: (user?: string) => routesOf(url, user) };
}

test("the page's command publishes a draft from the mock", async () => {
  const web = await shop.startWeb({ MODEL_URL: 'mock', NODE_ENV: 'development', RUN_WORKER: 'true' });
  const routes = routesOf(web.url);
  expect((await routes.request('')).headers.get('content-type')).toContain('text/html');
  const id = await routes.start('flaky pastry');
  await routes.read(id, { until: 'question' });
  expect(await routes.review(id, true)).toBe(201);

  const events = await routes.read(id);
  expect(new Set(events.map(({ data }) => `${data.step} ${data.attempt}`))).toContain('outline 2');
  expect(events.at(-1)).toMatchObject({ event: 'end', data: { state: 'succeeded', result: 'published' } });
});

test('only the owner reads and reviews a draft, and only once it is written', async () => {
  const { model, as } = await start();
  const ada = as('ada');
  expect((await ada.post('', { topic: ' ' })).status).toBe(400);
  const id = await ada.start('tea');
  (await model.nextCall()).send('One, ', 'two').finish();
  const draft = await model.nextCall();
  expect(draft.prompt).toContain('One, two');
  expect(await ada.review(id, true)).toBe(409);
  draft.send('The article').finish();
  const events = await ada.read(id, { until: 'question' });

  for (const [user, status] of [
    ['eve', 404],
    [undefined, 401],
  ] as const) {
    expect((await as(user).request(`/${id}/events`)).status).toBe(status);
    expect(await as(user).review(id, true)).toBe(status);
  }
  expect(await ada.review(id, false)).toBe(201);
  await ada.review(id, true);

  const rest = await ada.read(id, { after: events[0].id });
  expect(rest).toMatchObject([...events.slice(1), { event: 'end', data: { result: 'rejected' } }]);
  expect(await ada.review(id, true)).toBe(409);
});

test('a 429 waits for Retry-After and uses no attempt, a 503 is retried, and a 401 is not', async () => {
  const { model, as } = await start();
  const id = await as('ada').start('tea');
  let call = await model.nextCall();
  for (const isDate of [false, true, false, false, false]) {
    const notBefore = Math.ceil(Date.now() / 1_000) * 1_000 + 1_000;
    const retryAfter = isDate ? new Date(notBefore).toUTCString() : '2';
    call.response.writeHead(429, { 'retry-after': retryAfter }).end();
    call = await model.nextCall();
    expect(Date.now()).toBeGreaterThanOrEqual(notBefore - 50);
  }
  call.response.writeHead(503).end();
  (await model.nextCall()).response.writeHead(401).end();
  expect(await as('ada').read(id)).toMatchObject([{ event: 'end', data: { state: 'failed' } }]);
});

test('a reply that ends early is retried, and a finished call is not repeated by the next worker', async () => {
  const { model, worker, startWorker, as } = await start();
  const id = await as('ada').start('tea');
  (await model.nextCall()).send('Outline').finish();
  const cut = (await model.nextCall()).send('Half');
  await as('ada').read(id, { until: 'draft' });
  const stopping = worker.stop();
  await eventually(() => expect(worker.output()).toContain('worker.stopping'));
  cut.response.end();
  expect(await stopping).toBe(0);

  startWorker();
  const again = await model.nextCall();
  expect(again.prompt).toBe(cut.prompt);
  again.send('Whole').finish();
  expect((await as('ada').read(id, { until: 'question' })).map(({ data }) => data).slice(0, -1)).toEqual([
    { step: 'outline', attempt: 1, text: 'Outline' },
    { step: 'draft', attempt: 1, text: 'Half' },
    { step: 'draft', attempt: 2, text: 'Whole' },
  ]);
});

// It is the last test, because it leaves a job that waits.
test('a tenant that has used more than its budget waits, and another tenant does not', async () => {
  const { model, as } = await start();
  const id = await as('greedy').start('everything');
  // The tenant's budget needs two minutes to cover this.
  (await model.nextCall()).send('A long outline').finish(60_000);
  await eventually(async () =>
    expect(await shop.run(`npx kinetis-queue job show --id=${id}`)).toMatch(/budget/),
  );

  await as('modest').start('tea');
  const outline = await model.nextCall();
  expect(outline.prompt).toContain('tea');
  outline.send('A short outline').finish();
  expect((await model.nextCall()).prompt).toContain('A short outline');
});
