// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { FailJobException } from '../../../lib/index.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { Order, shop, throwing } from './support.js';

class Declined extends FailJobException {
  code = 'card_declined';
}

const causesIn = async ({ admin, here }) =>
  (await admin.failed.list(here)).jobs.map(({ failure }) => failure.cause);

describe.each([
  ['FailJobException', throwing(new FailJobException('Declined.')), 'fatal'],
  ['its subclass with another code', throwing(new Declined('Declined.')), 'fatal'],
  ['a value that cannot be stored', () => new Map(), 'fatal'],
  ['any other error', throwing(new Error('Down.')), 'exhausted'],
])('the cause of a job whose step fails with %s', (_, work, cause) => {
  it.each([1, 3])('with %i attempts', async (maxAttempts) => {
    const site = await shop();
    await site.begin((steps) => steps.run('pay', work), { maxAttempts });
    expect(await causesIn(site)).toEqual([cause]);
  });

  it('after its undos', async () => {
    const site = await shop();
    await site.begin((steps) => site.charge(steps).then(() => steps.run('pay', work)));
    expect([site.ran, await causesIn(site)]).toEqual([['charge', 'undo charge'], [cause]]);
  });

  it('if a replay throws the error', async () => {
    const site = await shop();
    await site.begin((steps) => steps.run('pay', work).finally(() => steps.sleep('nap', { seconds: 1 })));
    await site.pass(1);
    expect(await causesIn(site)).toEqual([cause]);
  });

  it('in a child, and then in its parent', async () => {
    const site = await shop();
    await site.begin((steps, label) =>
      label === 'child' ? steps.run('pay', work) : steps.job('child', new Order('child'), site.here),
    );
    expect(await causesIn(site)).toEqual([cause, cause]);
  });
});

it('a child without steps passes the cause fatal to its parent', async () => {
  const site = await shop();
  site.plain = throwing(new Declined('Declined.'));
  await site.begin((steps) => steps.job('child', new LabelledJob('child'), site.here));
  expect(await causesIn(site)).toEqual(['fatal', 'fatal']);
});

it('a fatal step that the handler has caught does not decide the cause', async () => {
  const site = await shop();
  await site.begin(async (steps) => {
    await steps.run('card', throwing(new Declined('Declined.'))).catch(() => undefined);
    await steps.run('invoice', throwing(new Error('Down.')));
  });
  expect(await causesIn(site)).toEqual(['exhausted']);
});
