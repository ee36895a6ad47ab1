import { ClsPluginTransactional, Transactional, TransactionHost } from '@nestjs-cls/transactional';
import { TransactionalAdapterTypeOrm } from '@nestjs-cls/transactional-adapter-typeorm';
import { ClsModule } from 'nestjs-cls';
import { DataSource } from 'typeorm';
import * as typeOrmTransactional from 'typeorm-transactional';
import { describe, expect, onTestFinished, test } from 'vitest';
import {
  defineJob,
  Handle,
  Job,
  JobDeclarationException,
  JobHandler,
  provideJobs,
} from '../../../lib/index.js';
import { drain } from '../../../lib/testing.js';
import { boot } from '../../module/support/boot.js';
import { createDatabase, isAvailable } from './databases.js';
import { typeOrmOptions } from './libraries.js';

const PACKAGES = {
  '@nestjs-cls/transactional': {
    InTransaction: Transactional,
    importsFor(source) {
      const providers = [{ provide: DataSource, useValue: source }];
      const imports = [{ module: class DatabaseModule {}, providers, exports: [DataSource] }];
      const adapter = new TransactionalAdapterTypeOrm({ dataSourceToken: DataSource });
      return [ClsModule.forRoot({ plugins: [new ClsPluginTransactional({ imports, adapter })] })];
    },
    managerOf: () => TransactionHost.getInstance().tx,
  },
  'typeorm-transactional': {
    InTransaction: typeOrmTransactional.Transactional,
    importsFor(source) {
      typeOrmTransactional.initializeTransactionalContext({ storageDriver: 'ASYNC_LOCAL_STORAGE' });
      typeOrmTransactional.addTransactionalDataSource({ dataSource: source, patch: false });
      return [];
    },
    managerOf: (source) => source.manager,
  },
};

describe.runIf(isAvailable('sqlite')).each(Object.entries(PACKAGES))(
  '%s',
  (_, { InTransaction, importsFor, managerOf }) => {
    const [First, Second] = ['first', 'second'].map((name) => defineJob(name, { steps: true }));

    test('fails the boot around a handler with steps, in either order of the decorators', async () => {
      class Above {
        @InTransaction() @JobHandler(First) async run() {}
      }
      class Below {
        @JobHandler(Second) @InTransaction() async run() {}
      }
      @Job({ steps: true })
      class Own {
        @Handle() @InTransaction() async handle() {}
      }
      class WithoutSteps {
        @JobHandler(defineJob('plain')) @InTransaction() async run() {}
      }

      for (const providers of [[Above], [Below], provideJobs(Own)])
        await expect(boot(providers)).rejects.toThrow(JobDeclarationException);
      expect((await boot([WithoutSteps])).log.warnings()).toEqual([]);
    });

    test('commits inside a step before the job sleeps, and rolls back a failed attempt', async () => {
      const database = await createDatabase('sqlite');
      await database.query('create table orders (n integer)');
      const source = await new DataSource(typeOrmOptions(database)).initialize();
      onTestFinished(() => source.destroy().then(database.drop));
      class Orders {
        attempts = 0;

        @JobHandler(First)
        async run(__, { steps }) {
          await steps.run('book', () => this.book(), { maxAttempts: 2, backoff: 0 });
          await steps.sleep('wait', { seconds: 3_600 });
        }

        @InTransaction()
        async book() {
          await managerOf(source).query(`insert into orders values (${(this.attempts += 1)})`);
          if (this.attempts === 1) throw new Error('declined');
        }
      }
      const { app, queue, log } = await boot([Orders], { imports: importsFor(source) });

      await queue.push(new First());
      await drain(app);

      expect(await database.query('select n from orders')).toEqual([{ n: 2 }]);
      expect(log.warnings('Orders.run()')).toEqual([]);
    });
  },
);
