import { Test } from '@nestjs/testing';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { KinetisQueueModule } from '../../lib/index.js';
import { migrateSqlQueue, sql } from '../../lib/sql.js';
import { waitFor } from '../support/eventually.js';
import { LogLines } from '../support/log-lines.js';
import { isTested } from '../support/servers.js';
import { temporaryFile } from '../support/sql/files.js';
import { connectionTo, newDatabase, testedDrivers } from '../support/sql/servers.js';

/** Returns the warnings of an application, once its tables have been checked. */
async function warningsOf(options: object): Promise<string[]> {
  const log = new LogLines();
  let check;
  const observed = async (context) => {
    const backend = await sql(options)(context);
    check = vi.spyOn(backend, 'checkTables');
    return backend;
  };
  const imports = [KinetisQueueModule.forRoot({ connections: { default: observed } })];
  const app = await Test.createTestingModule({ imports }).setLogger(log).compile();
  onTestFinished(() => app.close());
  await app.init();
  expect(log.warnings()).toEqual([]);
  await waitFor('the check', () => check.mock.settledResults.some(({ type }) => type !== 'incomplete'));
  return log.warnings();
}

describe.each([
  ...(isTested('sqlite')
    ? [['sqlite', async () => ({ driver: 'sqlite', file: await temporaryFile() })]]
    : []),
  ...testedDrivers().map((driver) => [
    driver.name,
    async () => connectionTo(driver, await newDatabase(driver)),
  ]),
])('on %s', (_, newConnection) => {
  test('an application warns after its boot, unless it has its tables', async () => {
    const connection = await newConnection();
    const warning = [expect.stringContaining('kinetis-queue migrate')];
    expect(await warningsOf({ connection })).toEqual(warning);
    await migrateSqlQueue(connection);
    expect(await warningsOf({ connection })).toEqual([]);
    expect(await warningsOf({ connection, tablePrefix: 'other_' })).toEqual(warning);
  });
});

test(
  'a database that cannot be opened is not reported as one without tables',
  { tags: ['no-server'] },
  async () => {
    expect(await warningsOf({ contextName: 'not-registered' })).toEqual([
      expect.not.stringContaining('kinetis-queue migrate'),
    ]);
  },
);
