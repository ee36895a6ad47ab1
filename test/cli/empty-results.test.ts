// @module-tag no-server
import { expect, test } from 'vitest';
import { newJob } from '../support/backends/jobs.js';
import { commandLine, jsonOf } from './support/command-line.js';
import { folderWith, limitedFolder, OVERRIDE, sqliteFactory } from './support/config-file.js';
import { failJob } from './support/fail-job.js';
import { sqliteStore } from './support/sqlite-store.js';

const ID = newJob().id;
const FULL = { QUEUE_STATE_STORE: 'true', QUEUE_MONITORING: 'true' };

test.for([
  ['stats', 'QUEUE_STATE_STORE'],
  ['stats --watch --rounds=1 --queue=mail', '"mail"'],
  ['demand', 'QUEUE_STATE_STORE'],
  ['failed list --text=4711', '--show-args'],
  ['failed summary --text=4711', '--show-args'],
  ['failed retry --text=4711', '--show-args'],
  ['failed forget --text=4711 --force', '--show-args'],
  ['failed retry --all', '--state=retrying'],
  ['failed flush --older-than=1h --force', '--older-than'],
  [`failed show --id=${ID}`, 'job show'],
  [`job show --id=${ID}`, 'QUEUE_STATE_STORE'],
  [`job cancel --id=${ID} --queue=mail`, '"mail"'],
  ['job search --state=ready', '"ready"'],
  ['clear --queue=mail --state=delayed --force', '"delayed"'],
  ['limits show', '--queue'],
  ['job waiting', '"parked"', FULL],
  ['job owing', '--connection', FULL],
  ['history clear --queue=mail --force', 'track: true', FULL],
  ['batch list', '"running"', FULL],
  ['schedules list', '--connection', FULL],
  ['workers', 'monitoring', FULL],
  ['stats --since=1h', 'monitoring', FULL],
])(
  'an empty result of `%s` says what was not searched, in text and JSON',
  async ([line, named, variables]) => {
    const env = { ...(await sqliteStore()).env, ...variables };
    const { json } = await jsonOf(line.split(' '), { env });
    expect(json.notSearched.join()).toContain(named);
    expect((await commandLine(line.split(' '), { env })).err).toContain(json.notSearched.join('\n'));
  },
);

test('a missing job names the scan limit of a broker', async () => {
  const folder = await limitedFolder(await sqliteStore(), { failedJobs: 'scan' });
  for (const group of ['failed', 'job']) {
    const { json } = await jsonOf([group, 'show', `--id=${ID}`, '--queue=mail', '--config=config.mjs'], {
      folder,
    });
    expect(json.notSearched.join()).toContain('1,000');
  }
});

test('stats counts an old failure, also if the backend cannot name the queues with failures', async () => {
  const store = await sqliteStore();
  await failJob(store.backend, newJob({ queue: 'payments' }));
  for (let count = 0; count < 120; count += 1) await failJob(store.backend, newJob({ queue: 'pings' }));
  const folder = await folderWith({
    'config.mjs': `const open = ${sqliteFactory(store)};
      export default { default: async (context) => ${OVERRIDE}(await open(context), { failedQueues: undefined }) };`,
  });
  const { json } = await jsonOf(['stats', '--config=config.mjs'], { folder });
  expect([json.total.failed, json.notSearched]).toEqual([121, undefined]);
});
