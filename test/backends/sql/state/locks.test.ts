import { inspect } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { OutcomeUnknown, ServerRefused } from '../../../../lib/contract/index.js';
import type { SqlOptions, SqlServerConnectionOptions } from '../../../../lib/sql.js';
import { DEADLINE_MS } from '../../../support/eventually.js';
import { newJob, openBackend } from '../../../support/sql/files.js';
import { describeOnEachServer, openServerOrm } from '../../../support/sql/servers.js';
import { KIND, migratedDatabase, namesOf, statusesOf, write } from '../../../support/sql/state.js';
import { sqlRequests } from '../../../support/sql/requests.js';
import { TcpProxy } from '../../../support/network/tcp-proxy.js';

const PAST = { at: 1 };
const LISTED = { group: 'g', position: 0 };

describeOnEachServer('the state store', (driver) => {
  async function open(options: SqlOptions = {}, how = '') {
    const created = await migratedDatabase(driver, how);
    const connection = created.connection as SqlServerConnectionOptions;
    const backend = await openBackend({ connection, acquireTimeoutMs: DEADLINE_MS, ...options });
    const orm = await openServerOrm(driver, connection.database ?? '');
    return { ...created, connection, backend, store: backend.stateStore(), em: orm.em };
  }

  it("is not blocked by records that an application's open transaction has created", async () => {
    const { store, em } = await open();
    const put = { due: PAST, listed: LISTED };
    await store.write([write('a', null, put), write('c', null, put), write('e', null, { expires: PAST })]);
    await em.transactional(async (transaction) => {
      const pending = [write('b', null, put), write('d', null, { ...put, expires: PAST })];
      expect(await statusesOf(store, pending, { transaction })).toEqual(['applied', 'applied']);
      expect((await store.read(KIND, ['b'])).records).toEqual([null]);
      const neighbours = [write('a', 'v1', put), write('b0', null, put), write('c', 'v1', null)];
      expect(await statusesOf(store, neighbours)).toEqual(['applied', 'applied', 'applied']);
      expect((await store.claimDue(KIND, { limit: 9, leaseMs: 60_000 })).records).toHaveLength(2);
      expect(await store.removeExpired(9)).toBe(1);
      expect(await store.trim(KIND, 'g', { keep: 0, limit: 9 })).toBe(2);
    });
    expect((await store.read(KIND, ['b'])).records).toMatchObject([{ value: 'b' }]);
  });

  it('lets only the write of a locked row wait, and skips that row in its polls', async () => {
    const { backend, store, em } = await open({ poolSize: 1 });
    const put = { due: PAST, listed: LISTED };
    const [locked = '', ...free] = namesOf(8);
    await store.write([locked, ...free].map((name) => write(name, null, put)));
    const waiting = await em.transactional(async (transaction) => {
      await transaction.execute(
        `select 1 from kinetis_queue_state_records where kind = '${KIND}' and name = '${locked}' for update`,
      );
      // Both calls share a batch.
      const blocked = statusesOf(store, [write(locked, 'v1', { version: 'v2' })]);
      const others = free.map((name) => write(name, 'v1', put));
      expect(await statusesOf(store, others)).toEqual(free.map(() => 'applied'));
      expect(await backend.store([newJob()])).toEqual([{ status: 'applied' }]);
      expect((await store.claimDue(KIND, { limit: 9, leaseMs: 60_000 })).records).toHaveLength(7);
      expect(await store.trim(KIND, 'g', { keep: 0, limit: 9 })).toBe(7);
      return { blocked };
    });
    expect(await waiting.blocked).toEqual(['applied']);
  });

  it('refuses a write whose row stays locked', async () => {
    const { store, em } = await open({ leaseSeconds: 1 });
    await store.write([write('a', null)]);
    await em.transactional(async (transaction) => {
      await transaction.execute('select 1 from kinetis_queue_state_records for update');
      expect(await store.write([write('a', 'v1', null)])).toEqual([
        { status: 'refused', error: expect.any(ServerRefused) },
      ]);
    });
    expect((await store.read(KIND, ['a'])).records).toMatchObject([{ version: 'v1' }]);
  });

  it('loses no update when batches in opposite orders create, replace and delete the same records', async () => {
    const { connection, store } = await open();
    const names = namesOf(40);
    const balances = new Map(names.map((name) => [name, 0]));
    const compete = async (turn: number): Promise<void> => {
      const own = (await openBackend({ connection, acquireTimeoutMs: DEADLINE_MS })).stateStore();
      const order = turn % 2 === 0 ? names : names.toReversed();
      for (let round = 0; round < 12; round += 1) {
        const { records } = await own.read(KIND, order);
        const steps = order.map((name, index) => {
          const before = Number(records[index]?.value ?? 0);
          const after = before > 0 && (round + index) % 5 === 0 ? 0 : before + 1;
          const put = after === 0 ? null : { version: `${turn}.${round}`, value: `${after}` };
          return { name, change: after - before, write: write(name, records[index]?.version ?? null, put) };
        });
        const statuses = await statusesOf(
          own,
          steps.map((step) => step.write),
        );
        for (const [index, { name, change }] of steps.entries()) {
          if (statuses[index] === 'applied') balances.set(name, (balances.get(name) ?? 0) + change);
          else expect(statuses[index]).toBe('conflict');
        }
      }
    };
    await Promise.all([0, 1, 2, 3].map(compete));
    const { records } = await store.read(KIND, names);
    expect(records.map((record) => Number(record?.value ?? 0))).toEqual([...balances.values()]);
  });

  it('reports a write whose response is lost as unknown', async () => {
    const { connection, store } = await open();
    const { host, port } = driver.address;
    const proxy = await TcpProxy.open({ host, port, reader: sqlRequests });
    onTestFinished(() => proxy.close());
    const cutOff = (
      await openBackend({ connection: { ...connection, host: '127.0.0.1', port: proxy.port } })
    ).stateStore();
    await cutOff.connect();
    const lost = proxy.lose('answer');
    expect(await cutOff.write([write('a', null)])).toEqual([
      { status: 'unknown', error: expect.any(OutcomeUnknown) },
    ]);
    await lost;
    expect((await store.read(KIND, ['a'])).records).toMatchObject([{ version: 'v1' }]);
  });

  it('keeps a value out of the error when the database rejects it', async () => {
    const { store, em, execute } = await open();
    await execute("alter table kinetis_queue_state_records add check (name <> 'rejected')");
    const writes = [write('rejected', null, { value: 'card-4242' })];
    const errors = [
      await store.write(writes).catch((error: unknown) => error),
      await em.transactional((transaction) => store.write(writes, { transaction }).catch((error) => error)),
    ];
    expect(errors).toEqual([expect.any(Error), expect.any(Error)]);
    expect(inspect(errors, { depth: 6, showHidden: true })).not.toContain('card-4242');
  });

  it('stores any text in a Latin-1 database', async () => {
    const isPostgresql = driver.name === 'postgresql';
    const how = isPostgresql ? "encoding 'LATIN1' locale 'C' template template0" : 'character set latin1';
    const { store, em } = await open({}, how);
    const values = ['😀 é', 'base64:YQ=='];
    await store.write([write('a', null, { value: '😀 é' }), write('b', null, { value: 'base64:YQ==' })]);
    await em.transactional((transaction) =>
      store.write([write('c', null, { value: '😀' })], { transaction }),
    );
    const { records } = await store.read(KIND, ['a', 'b', 'c']);
    expect(records.map((record) => record?.value)).toEqual([...values, '😀']);
  });
});
