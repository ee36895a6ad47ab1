// @module-tag no-server
import { expect, it } from 'vitest';
import { NO_PERMITS } from '../../../lib/contract/index.js';
import { StoredLimits } from '../../../lib/features/limits/index.js';
import { jsonOf } from '../../cli/support/command-line.js';
import { folderWith, OVERRIDE, sqliteFactory } from '../../cli/support/config-file.js';
import { sqliteStore } from '../../cli/support/sqlite-store.js';
import { FeatureFixture } from '../../support/feature-fixture.js';

it('stats shows the limits that workers applied last, and still shows counts without the state store', async () => {
  const [jobs, state] = [await sqliteStore(), await sqliteStore()];
  const fixture = new FeatureFixture({ jobs: jobs.backend, state: state.backend });
  await fixture.push('a');
  const limits = { concurrency: 1 };
  await new StoredLimits(fixture.connection).acquire('default', {
    ...NO_PERMITS,
    limits,
    holder: 'a',
    running: 1,
    leaseMs: 600_000,
  });
  const stats = async (file: string | undefined) => {
    const folder = await folderWith({
      'config.mjs': `export default {
        default: async (context) =>
          ${OVERRIDE}(await (${sqliteFactory(jobs)})(context), { limitStatus: undefined, featureOptions: { stateStore: 'state' } }),
        state: ${sqliteFactory({ ...state, env: { DB_DATABASE: file ?? '' } })},
      };`,
    });
    return jsonOf(['stats', '--config=config.mjs'], { folder });
  };
  const file = state.env['DB_DATABASE'];
  expect(await stats(file)).toMatchObject({
    code: 0,
    json: { queues: [{ ready: 1, limitStatus: { limits, heldBy: 'concurrency' } }] },
  });
  expect(await stats(`${file}/missing`)).toMatchObject({ code: 0, json: { queues: [{ ready: 1 }] } });
});
