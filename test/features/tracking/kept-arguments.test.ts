// @module-tag no-server
import { expect, test } from 'vitest';
import { defineJob } from '../../../lib/index.js';
import { memoryServers } from '../../support/feature-fixture.js';
import { useVirtualTime } from '../../support/time.js';
import { openClient } from '../../support/worker/client.js';

useVirtualTime();

async function sendMail(ofJob: object, ofPush: object) {
  const { client } = await openClient(await memoryServers(), { track: { args: true } });
  const Mail = defineJob<{ to: string; token: string }>('mail', { sensitive: ['token'], ...ofJob });
  client.handle(Mail, () => undefined);
  await client.workers.start();
  const id = await client.queue.push(new Mail({ to: 'ada@example.com', token: 'hunter2' }), ofPush);
  await client.queue.job(id!).result();
  return async (text: string) => (await client.admin.search({ text, states: ['succeeded'] })).jobs;
}

test.each([
  [{}, {}],
  [{ track: true }, {}],
  [{ track: { retentionSeconds: 60, args: undefined } }, {}],
  [{ steps: true }, {}],
  [{}, { track: true }],
  [{}, { debounce: { key: 'ada', seconds: 0.1 } }],
  [{ track: { args: false } }, { track: { args: true } }],
])('a connection keeps the arguments of a job with %j that is pushed with %j', async (ofJob, ofPush) => {
  const search = await sendMail(ofJob, ofPush);
  expect(await search('ada@')).toMatchObject([
    { args: { data: { to: 'ada@example.com', token: '[redacted]' } } },
  ]);
  expect(await search('hunter2')).toEqual([]);
});

test.each([
  [{ track: { args: false } }, {}],
  [{ track: { args: false } }, { track: { args: undefined } }],
  [{}, { track: { args: false } }],
  [{ track: false }, { debounce: { key: 'ada', seconds: 0.1 } }],
  [{ track: false, steps: true }, {}],
  [{ steps: true }, { track: false }],
  [{}, { track: false, debounce: { key: 'ada', seconds: 0.1 } }],
  [{}, { track: false, uniqueKey: 'ada', onDuplicate: 'replace' }],
])('a job with %j that is pushed with %j opts out', async (ofJob, ofPush) => {
  const search = await sendMail(ofJob, ofPush);
  expect(await search('mail')).toMatchObject([{ args: null }]);
});
