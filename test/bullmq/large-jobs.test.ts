import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { InvalidQueueArgumentException } from '../../lib/index.js';
import { isTested } from '../support/servers.js';
import { useSite } from './support/program.js';

const mail = (size: number) => ({ to: 'ada', attachment: 'x'.repeat(size) });

for (const site of ['memory', 'sqlite', 'redis', 'postgres', 'mariadb', 'rabbitmq'] as const) {
  const tags = site === 'memory' ? [] : ['release'];
  describe.runIf(isTested(site))(`large jobs (${site})`, { tags }, () => {
    const { run } = useSite(site);

    test('data that is too large to keep breaks no list, and no job runs without it', () =>
      run(async (p) => {
        await p.queue.add('mail', mail(1_100_000));
        await p.work(1, async () => 'sent', {}, '');
        const [job] = await p.queue.getCompleted();
        expect(JSON.parse(JSON.stringify(job))).toMatchObject({ data: {}, returnvalue: 'sent' });
        expect([job.data.to, job.asJSON().data]).toEqual([undefined, '{}']);

        for (const call of [
          () => job.retry('completed'),
          () => job.updateData({ ...job.data, to: 'bob' }),
          () => p.queue.add(job.name, job.data),
        ])
          await expect(call(), String(call)).rejects.toThrow(InvalidQueueArgumentException);
        expect([await p.queue.count(), await job.getState()]).toEqual([0, 'completed']);

        await job.updateData({ to: 'bob' });
        await job.retry('completed');
        await p.work(1, async ({ data }) => data.to, {}, '');
        expect((await p.queue.getJob(job.id)).returnvalue).toBe('bob');
      }));

    // A retry has a key, and a broker limits such a job to 256 KiB.
    test.skipIf(site === 'rabbitmq')(
      'retryJobs() retries the jobs whose data fitted next to their result, and then rejects',
      () =>
        run(async (p) => {
          for (const name of ['large result', 'small result']) await p.queue.add(name, mail(840_000));
          await p.work(2, async ({ name }) => mail(name === 'large result' ? 250_000 : 1), {}, '');
          await expect(p.queue.retryJobs({ state: 'completed' })).rejects.toThrow(
            InvalidQueueArgumentException,
          );
          expect(await p.queue.getWaiting()).toMatchObject([{ name: 'small result' }]);
        }),
    );

    test.runIf(site === 'memory')('reading missing data or a missing result warns once', () =>
      run(async (p) => {
        const warning = vi.spyOn(process, 'emitWarning').mockReturnValue();
        onTestFinished(() => warning.mockRestore());
        const queue = p.closeLater(new p.lib.Queue('scans', p.options));
        await queue.add('scan', mail(1_100_000));
        const worker = p.closeLater(new p.lib.Worker('scans', async () => mail(300_000), p.options));
        await new Promise((resolve) => worker.on('error', () => undefined).on('completed', resolve));
        const [job] = await queue.getCompleted();
        warning.mockClear();
        expect([job.data.to, job.data.to]).toEqual([undefined, undefined]);
        expect(warning).toHaveBeenCalledTimes(1);
        expect([job.returnvalue, job.returnvalue]).toEqual([null, null]);
        expect(warning).toHaveBeenCalledTimes(2);
      }),
    );

    test.runIf(site === 'rabbitmq')(
      'a job in a broker is listed, and keeps the data that it cannot show',
      () =>
        run(async (p) => {
          await p.queue.add('mail', mail(1));
          const [job] = await p.queue.getWaiting();
          expect(() => job.data).toThrow(InvalidQueueArgumentException);
          await p.work(1, async () => 'sent', {}, '');
          expect((await p.queue.getJob(job.id)).data).toEqual(mail(1));
        }),
    );
  });
}
