// The storage of a soak, and how its size is measured.
import { FEATURE_OPTIONS } from './features.mjs';

const PREFIX = 'soak';
const POOL_SIZE = 4;

const TABLE_BYTES = {
  postgres: `select pg_total_relation_size('kinetis_queue.kinetis_queue_jobs') + pg_total_relation_size('kinetis_queue.kinetis_queue_failed_jobs') as bytes`,
  mariadb: `select coalesce(sum(data_length + index_length), 0) as bytes from information_schema.tables where table_schema = database()`,
};

const rowsIn = (
  prefix,
) => `select (select count(*) from ${prefix}jobs) as jobs, (select count(*) from ${prefix}failed_jobs) as failed,
  (select count(*) from ${prefix}state_records) + (select count(*) from ${prefix}outcomes) as records`;

/** The outcomes of lazy jobs count as records of this kind. */
const OUTCOME = 'outcome';

const kindsIn = (prefix) => `select kind, count(*) as records from ${prefix}state_records group by kind`;

function sqlStorage({ query }, backend) {
  const prefix = backend === 'postgres' ? 'kinetis_queue.kinetis_queue_' : 'kinetis_queue_';
  return {
    options: { poolSize: POOL_SIZE },
    /** The most that one process needs. PostgreSQL has one more for notifications. */
    connections: POOL_SIZE + (backend === 'postgres' ? 1 : 0),
    unit: 'rows',
    async stored() {
      const [{ jobs, failed, records }] = await query(rowsIn(prefix));
      const [{ bytes }] = await query(TABLE_BYTES[backend]);
      return { items: Number(jobs) + Number(failed), records: Number(records), bytes: Number(bytes) };
    },
    /** How many records of each kind the state store has. */
    async kinds() {
      const [outcomes] = await query(`select count(*) as records from ${prefix}outcomes`);
      const rows = [...(await query(kindsIn(prefix))), { ...outcomes, kind: OUTCOME }];
      const counts = rows.map(({ kind, records }) => [String(kind), Number(records)]);
      return Object.fromEntries(counts.filter(([, records]) => records > 0));
    },
    /** What is left when every job is done. */
    atRest: 0,
  };
}

/** Members of a queue's keys beside its bodies and its registry, each by the command that counts it. */
const COUNT_MEMBERS = `
local sum = 0
for _, key in ipairs(KEYS) do
  local kind = redis.call('TYPE', key).ok
  local command = ({ list = 'LLEN', zset = 'ZCARD', hash = 'HLEN', set = 'SCARD' })[kind]
  if command then sum = sum + redis.call(command, key) end
end
return sum`;

const holdsOutcomes = (key) => key.endsWith(':outcomes') || key.endsWith(':outcome-times');
const isState = (key) => key.startsWith(`${PREFIX}:state:`) || holdsOutcomes(key);

function redisStorage({ admin: client }) {
  return {
    options: { prefix: PREFIX },
    // One for commands, and one for notifications.
    connections: 2,
    unit: 'members of keys',
    async stored() {
      const own = await client.keys('*');
      const members = (some) => client.eval(COUNT_MEMBERS, some.length, ...some);
      // The limits of a queue are a few fields that belong to no job.
      const items = await members(own.filter((key) => !isState(key) && !key.endsWith(':limits')));
      // This includes the entries of their indexes.
      const records = await members(own.filter(isState));
      const sizes = await Promise.all(own.map((key) => client.memory('USAGE', key)));
      return { items, records, bytes: sizes.reduce((sum, size) => sum + (size ?? 0), 0) };
    },
    // A record and its entries in the indexes all begin with its kind, and end with its name. An outcome has only its id.
    async kinds() {
      const names = new Map();
      for (const key of (await client.keys('*')).filter(isState)) {
        const isHash = (await client.type(key)) === 'hash';
        for (const member of await (isHash ? client.hkeys(key) : client.zrange(key, 0, -1))) {
          const [kind, ...rest] = holdsOutcomes(key) ? [OUTCOME, member] : member.split('\t');
          names.set(kind, (names.get(kind) ?? new Set()).add(rest.at(-1)));
        }
      }
      return Object.fromEntries([...names].map(([kind, { size }]) => [kind, size]));
    },
    // The names of the two queues in the registry of queues.
    atRest: 2,
  };
}

export async function storageOn(testbed, backend) {
  const { ours } = await testbed.fresh({ kind: 'ours' });
  const { options, ...storage } = backend === 'redis' ? redisStorage(testbed) : sqlStorage(testbed, backend);
  return {
    ...storage,
    backend: { name: ours.name, options: { ...ours.options, ...options, ...FEATURE_OPTIONS } },
    version: testbed.settings,
  };
}
