// @module-tag no-server
import { expect, it } from 'vitest';
import { FeatureFixture, memoryServers } from '../support/feature-fixture.js';

it.each(['browsed', 'failed'])('a %s job has its documented fields in a copy and in JSON', async (sort) => {
  const fixture = new FeatureFixture(await memoryServers());
  const id = (await fixture.push('a', { group: 'g', uniqueKey: 'k', priority: 3 })) as string;
  fixture.handler = () => Promise.reject(new Error('No.'));
  if (sort === 'failed') await fixture.worker().processNext(1);
  const { browse, failed } = fixture.admin;
  const stored = await (sort === 'failed' ? failed.find(id) : browse.find('default', id));
  const job = stored!.job!;
  const fields = {
    id,
    class: job.class,
    args: { label: 'a', secret: 's3cret' },
    queue: 'default',
    attempts: 1,
    maxAttempts: null,
    priority: 3,
    deferrals: 0,
    pushedAt: job.pushedAt,
    metadata: {},
    group: 'g',
  };
  expect({ ...job }).toStrictEqual(fields);
  expect(structuredClone(job)).toEqual(fields);
  expect(JSON.parse(JSON.stringify(stored)).job).toEqual({ ...fields, pushedAt: job.pushedAt.toISOString() });
});
