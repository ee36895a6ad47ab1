import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Settlement, UnserializableJobException } from '../../../lib/contract/index.js';
import { newPrivateMariadb } from '../../support/sql/private-mariadb.js';
import { type PrivateServer, started } from '../../support/processes/private-server.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { isTested } from '../../support/servers.js';
import { KIND, namesOf, write } from '../../support/sql/state.js';
import { newJob, openBackend } from '../../support/sql/files.js';
import { driverNamed, openServerOrm, type ServerDriver } from '../../support/sql/servers.js';

const LIMIT = 65_536;
const applied = { status: 'applied' };
const tooLarge = {
  status: 'refused',
  error: expect.toSatisfy(
    (error: Error) => error instanceof UnserializableJobException && error.message.includes(String(LIMIT)),
  ),
};

const sized = (characters: number, character = 'x') => newJob({ body: character.repeat(characters) });

describe.runIf(isTested('mariadb'))('a server with a small max_allowed_packet', () => {
  let server: PrivateServer;
  beforeAll(async () => {
    server = await started(await newPrivateMariadb([`--max-allowed-packet=${LIMIT}`]));
  });
  afterAll(() => server.remove());

  describe.each(['mariadb', 'mysql'] as const)('through the %s driver', (name) => {
    async function open() {
      const shared = driverNamed(name);
      const address = { host: '127.0.0.1', port: server.port, user: 'root' };
      const driver: ServerDriver = {
        ...shared,
        address,
        open: (options) => shared.open({ ...address, password: '', ...options }),
      };
      const connection = await newQueueDatabase(driver);
      const orm = await openServerOrm(driver, connection.database ?? '');
      return { orm, backend: await openBackend({ connection }) };
    }

    it('refuses only an oversized record of the state store', async () => {
      const store = (await open()).backend.stateStore();
      const names = namesOf(500, 'n'.repeat(190));
      const large = write('large', null, { value: 'x'.repeat(LIMIT) });
      expect(await store.write(names.map((each) => write(each, null)))).toMatchObject(
        names.map(() => applied),
      );
      const writes = [large, ...names.slice(0, 3).map((each) => write(each, 'v1'))];
      expect(await store.write(writes)).toMatchObject([tooLarge, applied, applied, applied]);
      expect((await store.read(KIND, names)).records.map((record) => record?.value)).toEqual(names);
    });

    it('refuses only the calls with an oversized job, counting bytes as they are sent', async () => {
      const { backend } = await open();
      const fitting = Array.from({ length: 400 }, (_, n) =>
        newJob({ uniqueKey: String(n).padStart(64, '0') }),
      );
      const calls = [
        [newJob()],
        [sized(LIMIT)],
        [sized(40_000, "'")],
        [sized(30_000, '€')],
        [newJob(), sized(LIMIT)],
        [sized(60_000), sized(60_000)],
        fitting,
      ];
      expect(await Promise.all(calls.map((jobs) => backend.store(jobs)))).toEqual([
        [applied],
        [tooLarge],
        [tooLarge],
        [tooLarge],
        [tooLarge, tooLarge],
        [applied, applied],
        fitting.map(() => applied),
      ]);
      expect(await backend.count('mail')).toMatchObject({ ready: 403 });
    });

    it('leaves the transaction of the caller usable', async () => {
      const { backend, orm } = await open();
      await orm.em.transactional(async (transaction) => {
        await backend.store([newJob()], { transaction });
        expect(await backend.store([sized(LIMIT)], { transaction })).toEqual([tooLarge]);
        await backend.store([newJob()], { transaction });
      });
      expect(await backend.count('mail')).toMatchObject({ ready: 2 });
    });

    it('records failures with long errors, and refuses only the ack with an oversized follow-up', async () => {
      const { backend } = await open();
      await backend.store(Array.from({ length: 6 }, () => newJob()));
      const [acked, ...failed] = await backend.reserve(['mail'], 6);
      const failures = failed.map(({ receipt }, n): Settlement => {
        const stack = (n === 0 ? '\u0001' : 'x').repeat(32_768);
        return {
          operation: 'fail',
          receipt,
          failure: { cause: 'fatal', error: 'Error', message: 'no', stack },
        };
      });
      expect(await backend.settle(failures.slice(0, 4))).toEqual([applied, applied, applied, applied]);
      const ack: Settlement = { operation: 'ack', receipt: acked?.receipt, followUps: [sized(LIMIT)] };
      expect(await backend.settle([ack, ...failures.slice(4)])).toEqual([tooLarge, applied]);
      expect(await backend.count('mail')).toMatchObject({ reserved: 1, failed: 5 });
    });
  });
});
