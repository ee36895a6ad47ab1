import { describe, expect, test, vi } from 'vitest';
import * as classes from '../../../lib/bullmq.js';
import * as main from '../../../lib/index.js';
import { isTested } from '../../support/servers.js';
import { exportFixture } from './fixture.js';

describe.runIf(isTested('redis'))('if bullmq is replaced', () => {
  test.each([
    ['a shim', classes],
    ['a CommonJS shim', { default: classes }],
    ['an alias of this package', main],
  ])('with %s, the import works and the export changes nothing', async (_, replacement) => {
    const { add, run, runImport, snapshot } = await exportFixture();
    vi.doMock('bullmq', () => replacement);
    await add(1);
    const err = expect.stringContaining('@kinetis/nestjs-queue');
    expect(await runImport()).toMatchObject({ code: 0, tally: { imported: 1 }, err });
    const before = await snapshot();
    for (const flags of [['--dry-run'], []]) expect(await run(flags)).toMatchObject({ code: 64, err });
    expect(await snapshot()).toEqual(before);
  });
});
