// Secrets that the writer has stored in steps. The job gets them back exactly, and a viewer never sees them.
import { inspect } from 'node:util';
import { expect } from 'vitest';
import { SECRET_VALUE } from '../app/payload.js';
import type { Planned } from '../app/workflow.js';
import { type Deploy, once } from './deploy.js';
import { queue, resultOf, timelinesOf, untilParked } from './workflows.js';

const REDACTED_ERROR = { message: expect.stringContaining('Rejected [redacted] today.') };

async function expectNoSecretShown(deploy: Deploy, id: string): Promise<void> {
  const { reader } = deploy;
  const displays = [
    await reader.call('timeline', id),
    await reader.call('details', id),
    await reader.call('status', id),
  ];
  expect(inspect(displays, { depth: null }), 'the displays').not.toContain(SECRET_VALUE.token);
}

/** Three jobs have a secret: from a step, from a signal and from a child. In the reader, each puts it into an error. */
export async function sensitiveValues(deploy: Deploy): Promise<void> {
  const { writer } = deploy;
  const start = (source: Planned) =>
    writer.call('workflow', queue, [source, { waitFor: 'go' }, { caught: { leak: 'use token' } }]);
  // A replay would hide the value of a step that the code still marks, also without the stored mark.
  const ofStep = await start({ run: 'create token', sensitive: true, losesMark: true });
  const ofSignal = await start({ waitFor: 'token', sensitive: true });
  // The parent's code does not mark this step, so only its journal knows of the secret.
  const ofChild = await start({ child: 'vault', queue, plan: [{ run: 'read token', sensitive: true }] });
  const ids = [ofStep, ofSignal, ofChild];
  await writer.call('signal', ofSignal, 'token', SECRET_VALUE);
  for (const id of ids) await untilParked(deploy, id, 'go');

  const timelines = await deploy.handOver(timelinesOf(ids));
  expect(timelines.map((each) => each!.steps[0]!.value)).toEqual(['[redacted]', '[redacted]', undefined]);
  const { reader } = deploy;
  for (const id of ids) {
    await expectNoSecretShown(deploy, id);
    await reader.call('signal', id, 'go', null);
  }

  await deploy.reach('finishing');
  expect(await Promise.all(ids.map((id) => resultOf(deploy, id))), 'the replayed secrets').toEqual([
    [SECRET_VALUE, null, 'caught'],
    [SECRET_VALUE, null, 'caught'],
    [[SECRET_VALUE], null, 'caught'],
  ]);
  for (const id of ids) {
    const timeline = await reader.call('timeline', id);
    expect(timeline!.steps.at(-1)!.error, 'the error of the step').toMatchObject(REDACTED_ERROR);
    await expectNoSecretShown(deploy, id);
  }
  await deploy.expectRuns(once('create token', 'read token'));
}

/** In the reader, the job fails with the secret in its error, and undoes the sensitive step. */
export async function sensitiveUndos(deploy: Deploy): Promise<void> {
  const id = await deploy.writer.call('workflow', queue, [
    { run: 'grant access', sensitive: true, undo: 'succeed' },
    { waitFor: 'go' },
    { leak: 'log in' },
  ]);
  await untilParked(deploy, id, 'go');
  await deploy.reach('opened');
  await deploy.reader.call('signal', id, 'go', null);

  await deploy.reach('finishing');
  expect(await deploy.ran('undo grant access'), 'the value of the undo').toMatchObject({
    value: SECRET_VALUE,
  });
  await deploy.untilStatus(deploy.reader, id, { state: 'failed' });
  expect(await deploy.reader.call('status', id), 'the error of the job').toMatchObject({
    error: REDACTED_ERROR,
  });
  await expectNoSecretShown(deploy, id);
  await deploy.expectRuns(once('grant access', 'undo grant access'));
}
