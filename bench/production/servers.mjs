// Reads the counters of a private server. Every function but `options` takes its testbed.
import { readFileSync } from 'node:fs';

const TICK_MS = 10;
/** The peers' pools have up to ten connections, and one more listens. */
const CONNECTIONS_PER_WORKER = 12;

const WAL = `select pg_current_wal_insert_lsn() - '0/0' as bytes`;
const STATEMENTS = `select query as text, calls::int, total_plan_time + total_exec_time as ms from pg_stat_statements`;

/** The CPU time of a Linux process, and of its children that have ended. */
function cpuMsOf(pid) {
  try {
    const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1].split(' ');
    return fields.slice(11, 15).reduce((sum, ticks) => sum + ticks * TICK_MS, 0);
  } catch (error) {
    if (error.code === 'ENOENT' || error.code === 'ESRCH') return 0;
    throw error;
  }
}

const postgres = {
  options: ({ workers, statements }) => ({
    parameters: {
      max_connections: 100 + CONNECTIONS_PER_WORKER * workers,
      ...(statements && {
        shared_preload_libraries: 'pg_stat_statements',
        'pg_stat_statements.track_planning': 'on',
      }),
    },
  }),
  // The first change of a page after a checkpoint writes the whole page to the WAL, so every library starts at one.
  checkpoint: ({ admin }) => admin.query('checkpoint'),
  async usage({ admin, pid }) {
    const { rows: children } = await admin.query('select pid from pg_stat_activity');
    // The parent is read last, because it inherits the time of a child that has just ended.
    const cpuMs = children.reduce((sum, child) => sum + cpuMsOf(child.pid), 0) + cpuMsOf(pid);
    return { cpuMs, walBytes: Number((await admin.query(WAL)).rows[0].bytes) };
  },
  resetStatements: ({ admin }) =>
    admin.query('create extension if not exists pg_stat_statements; select pg_stat_statements_reset()'),
  statements: async ({ admin }) => (await admin.query(STATEMENTS)).rows,
};

const numberIn = (info, name) => Number(new RegExp(`^${name}:(\\S+)`, 'm').exec(info)[1]);

const redis = {
  options: () => ({}),
  async usage({ admin }) {
    const info = await admin.info('cpu');
    return { cpuMs: 1_000 * (numberIn(info, 'used_cpu_user') + numberIn(info, 'used_cpu_sys')) };
  },
  resetStatements: ({ admin }) => admin.config('RESETSTAT'),
  async statements({ admin }) {
    const lines = (await admin.info('commandstats')).matchAll(/cmdstat_(\S+):calls=(\d+),usec=(\d+)/g);
    return [...lines].map(([, text, calls, micros]) => ({ text, calls: Number(calls), ms: micros / 1_000 }));
  },
};

export const servers = { postgres, redis };
