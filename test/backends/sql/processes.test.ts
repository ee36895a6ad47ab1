// @module-tag no-server
import { describe, expect, it } from 'vitest';
import type { StoreOutcome } from '../../../lib/contract/index.js';
import { migrateSqlQueue } from '../../../lib/sql.js';
import { startSqlChild } from '../../support/sql/child-process.js';
import { newJob, openBackend, openOrm, temporaryFile } from '../../support/sql/files.js';

describe('two processes on one SQLite file', () => {
  it('may migrate at once, and give each job to one of them', async () => {
    const connection = { driver: 'sqlite', file: await temporaryFile() } as const;
    const children = [1, 2].map(() => startSqlChild(connection));
    const askBoth = (command: string) => Promise.all(children.map((child) => child.ask(command)));
    await askBoth('ready');
    expect(await askBoth('migrate')).toEqual([6, 6]);
    const jobs = Array.from({ length: 200 }, () => newJob());
    await (await openBackend({ connection })).store(jobs);
    const first = await askBoth('take one');
    const rest = await askBoth('take all');
    expect(await Promise.all(children.map((child) => child.end()))).toEqual([0, 0]);
    expect(first.map((taken) => (taken as string[]).length)).toEqual([1, 1]);
    const taken = [...first, ...rest].flat() as string[];
    expect(taken.toSorted()).toEqual(jobs.map(({ body }) => body).toSorted());
  });
});

describe('several MikroORMs of one process on one file', () => {
  it('neither stop the event loop nor refuse each other', async () => {
    const file = await temporaryFile();
    const orms = await Promise.all([openOrm(file), openOrm(file)]);
    await Promise.all(orms.map((orm) => migrateSqlQueue(orm)));
    const backends = await Promise.all(orms.map((orm) => openBackend({ orm })));
    const stores: Promise<readonly StoreOutcome[]>[] = [];
    for (let round = 0; round < 50; round += 1) {
      for (const backend of backends) stores.push(backend.store([newJob(), newJob()]));
    }
    const outcomes = (await Promise.all(stores)).flat();
    expect(new Set(outcomes.map(({ status }) => status))).toEqual(new Set(['applied']));
    const batches = await Promise.all(backends.map((backend) => backend.reserve(['mail'], 200)));
    const taken = batches.flat().map(({ body }) => body);
    expect(taken).toHaveLength(200);
    expect(new Set(taken).size).toBe(200);
  });
});
