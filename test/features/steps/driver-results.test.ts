import Database from 'better-sqlite3';
import { createConnection } from 'mysql2/promise';
import { Client } from 'pg';
import { of } from 'rxjs';
import { expect, it, onTestFinished, vi } from 'vitest';
import { isTested } from '../../support/servers.js';
import { driverNamed, newDatabase } from '../../support/sql/servers.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { shop } from './support.js';

class Result {
  constructor(fields: object) {
    Object.assign(this, fields);
  }

  describe(): void {}
}
class InsertResult extends Result {}
class Rows extends Array {}
class WithGetter {
  id = 1;
  get total(): number {
    return this.id;
  }
}
class WithPrivateField {
  id = 1;
  #total = 2;
  static totalOf = (other: WithPrivateField) => other.#total;
}

class Money {
  cents = 4_250;
  valueOf(): number {
    return this.cents / 100;
  }
}
class Price extends Money {}
class Percent {
  points = 19;
  [Symbol.toPrimitive](): number {
    return this.points;
  }
}

/** Returns the value that the first run, the replay and the undo all get. */
async function copyOf(work: () => unknown, warnings = 1) {
  const site = await shop();
  const warn = vi.spyOn(site.main.connection.reporter, 'warn');
  const seen: unknown[] = [];
  const job = await site.begin(async (steps) => {
    seen.push(await steps.run('write', work, { undo: (value) => seen.push(value) }));
    await steps.run('again', work);
    await steps.sleep('nap', { seconds: 1 }).then(() => steps.waitFor('never'));
  });
  await site.pass(1);
  await job.cancel().then(() => site.drain());
  expect(seen).toStrictEqual([seen[0], seen[0], seen[0]]);
  expect(warn).toHaveBeenCalledTimes(warnings);
  return seen[0];
}

const SCALARS = { _id: 1n, at: new Date(0), bytes: Buffer.from('a'), $date: 'a' };
const shared = new Result({ id: 1 });

it.for([
  [
    "TypeORM's InsertResult",
    new InsertResult({ identifiers: [{ id: 1 }, undefined], raw: new Result({ insertId: 1 }) }),
    { identifiers: [{ id: 1 }, null], raw: { insertId: 1 } },
  ],
  ["TypeORM's UpdateResult", new Result({ raw: [], affected: undefined }), { raw: [] }],
  ['nested instances', { rows: [shared, shared] }, { rows: [{ id: 1 }, { id: 1 }] }],
  ['dates, bigints and buffers', new Result(SCALARS), SCALARS],
  ['an instance with functions', new Result({ id: 1, parse() {}, _types: { parsers: [String] } }), { id: 1 }],
  [
    'an entity with toString()',
    new (class extends Result {
      toString = String;
    })({ id: 1 }),
    { id: 1 },
  ],
  ['an empty instance', new Result({}), {}],
  ['the rows of postgres.js', Object.defineProperty(Rows.of({ id: 1 }), 'state', { value: {} }), [{ id: 1 }]],
])('copies the data fields of %s', { tags: ['no-server'] }, async ([, value, expected]) => {
  expect(await copyOf(() => value)).toStrictEqual(expected);
});

const big = Object.assign(new Money(), { constructor: Money });
const circular = new Result({});
Object.assign(circular, { left: circular, right: circular });

it.for([
  ['a Map', new Map()],
  ['a subclass of Set', new (class extends Set {})()],
  ['a Map in an instance', new Result({ _items: new Map() })],
  ['a typed array', new Uint8Array(1)],
  ['an Error', new Error('No.')],
  ['a URL', new URL('https://example.com')],
  ['an iterator', [1].values()],
  ['an inherited getter', new (class extends WithGetter {})()],
  ['an own getter', Object.defineProperty(new Result({}), 'id', { get: () => 1, enumerable: true })],
  ['a private field', new WithPrivateField()],
  ['a hidden field', Object.defineProperty(new Result({}), 'id', { value: 1 })],
  ['a symbol key', new Result({ [Symbol('id')]: 1 })],
  ['a proxy', new Proxy(new Result({}), {})],
  ['a function in a plain object', { id: 1, total: () => 1 }],
  ['an Observable in an instance', new Result({ rows: of(1) })],
  ['an instance with valueOf()', new Money()],
  ['an inherited valueOf() deep in an entity', { rows: [new Result({ total: new Price() })] }],
  ['an own valueOf()', new Result({ cents: 1, valueOf: () => 1 })],
  ['Symbol.toPrimitive', [new Percent()]],
  ['a Decimal of big.js in an internal field', new Result({ id: 1, _props: { total: big } })],
  ['a circular instance', circular],
  ['a large instance', new Result({ text: 'x'.repeat(300_000) })],
])('fails for %s', { tags: ['no-server'] }, async ([, value]) => {
  const site = await shop();
  const warn = vi.spyOn(site.main.connection.reporter, 'warn');
  const job = await site.begin((steps) => steps.run('write', () => value).catch(({ cause }) => cause.code));
  expect([await job.result(), warn.mock.calls]).toEqual(['UNSERIALIZABLE_RESULT', []]);
});

it('rejects a Decimal as a cursor, a signal or the result of a child', { tags: ['no-server'] }, async () => {
  const site = await shop();
  const saving = await site.begin((steps) => steps.run('sum', ({ checkpoint }) => checkpoint(new Money())));
  expect((await saving.status()).error.name).toBe('InvalidStepException');
  const waiting = await site.begin((steps) => steps.waitFor('paid'));
  await expect(waiting.signal('paid', new Money())).rejects.toMatchObject({ code: 'INVALID_QUEUE_ARGUMENT' });
  site.plain = () => new Money();
  const parent = await site.begin((steps) =>
    steps.job('sum', new LabelledJob('sum'), site.here).catch(({ cause }) => cause.code),
  );
  expect(await parent.result()).toBe('UNSERIALIZABLE_RESULT');
});

it('hides the fields of a sensitive instance', { tags: ['no-server'] }, async () => {
  const site = await shop();
  const job = await site.begin(async (steps) => {
    const { token } = await steps.run('login', () => new Result({ token: 'tok-123' }), { sensitive: true });
    return steps.run('copy', () => new Result({ token }));
  });
  expect(await job.result()).toEqual({ token: 'tok-123' });
  expect(JSON.stringify(await site.admin.explain(job.id))).not.toContain('tok-123');
});

const CREATE = 'create temporary table ledger (n int)';
const INSERT = 'insert into ledger values (7)';

it('stores a result of better-sqlite3 without a warning', { tags: ['no-server'] }, async () => {
  const db = new Database(':memory:').exec(CREATE);
  onTestFinished(() => void db.close());
  expect(await copyOf(() => db.prepare(INSERT).run(), 0)).toEqual({ changes: 1, lastInsertRowid: 1 });
});

it.runIf(isTested('postgres'))('copies the results of pg', async () => {
  const db = new Client(driverNamed('postgresql').address);
  onTestFinished(() => db.end());
  await db.connect().then(() => db.query(CREATE));
  expect(await copyOf(() => db.query(INSERT))).toMatchObject({ rowCount: 1, rows: [] });
  expect(await copyOf(() => db.query(`${INSERT} returning n, now(), interval '1 day'`))).toMatchObject({
    rows: [{ n: 7, now: expect.any(Date), interval: { days: 1 } }],
  });
});

it.runIf(isTested('mariadb'))('copies the results of mysql2', async () => {
  const driver = driverNamed('mariadb');
  const db = await createConnection({ ...driver.address, database: await newDatabase(driver) });
  onTestFinished(() => db.end());
  await db.query(CREATE);
  for (const method of ['query', 'execute']) {
    expect(await copyOf(() => db[method](INSERT))).toMatchObject([{ affectedRows: 1 }, null]);
    expect(await copyOf(() => db[method](`${INSERT} returning n`))).toMatchObject([
      [{ n: 7 }],
      [{ name: 'n' }],
    ]);
  }
});
