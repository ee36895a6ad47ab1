// Each library runs `body(input, { run, wait })` as a job with steps, through its queue, once `start()` is called.
import { esmPeer, peer } from '../compare/peers.mjs';

const CONCURRENCY = 50;

export const LIBRARIES = {
  async ours(url, body) {
    const { connectQueue, defineJob } = await import('../../dist/lib/index.js');
    const { sql } = await import('../../dist/lib/sql.js');
    class Work extends defineJob('work', { steps: true }) {}
    const client = await connectQueue(sql({ connection: { driver: 'postgresql', url }, stateStore: true }), {
      logger: false,
    });
    client.handle(Work, ({ data }, { steps }) =>
      body(data, {
        run: (name, work) => steps.run(name, work),
        wait: () => steps.waitFor('go'),
      }),
    );
    return {
      push: (input) => client.queue.push(new Work(input)),
      start: () => client.workers.start({ queues: ['default'], concurrency: CONCURRENCY }),
      signal: (id) => client.queue.job(id).signal('go'),
    };
  },

  async dbos(url, body) {
    const { DBOS } = peer('@dbos-inc/dbos-sdk');
    const steps = { run: (name, work) => DBOS.runStep(work, { name }), wait: () => DBOS.recv('go', 3_600) };
    const workflow = DBOS.registerWorkflow((input) => body(input, steps), { name: 'work' });
    DBOS.setConfig({ name: 'bench', systemDatabaseUrl: url, runAdminServer: false, logLevel: 'error' });
    await DBOS.launch();
    return {
      push: async (input) => (await DBOS.startWorkflow(workflow, { queueName: 'work' })(input)).workflowID,
      // With its default of one poll a second, it would run only as many jobs a second as it has slots.
      start: () => DBOS.registerQueue('work', { workerConcurrency: CONCURRENCY, minPollingIntervalMs: 10 }),
      signal: (id) => DBOS.send(id, 1, 'go'),
    };
  },

  async openworkflow(url, body) {
    const { OpenWorkflow } = await esmPeer('openworkflow');
    const { BackendPostgres } = await esmPeer('openworkflow/postgres');
    const client = new OpenWorkflow({ backend: await BackendPostgres.connect(url) });
    const workflow = client.defineWorkflow({ name: 'work' }, ({ input, step }) =>
      body(input, {
        run: (name, work) => step.run({ name }, work),
      }),
    );
    return {
      push: (input) => workflow.run(input),
      start: () => client.newWorker({ concurrency: CONCURRENCY }).start(),
    };
  },
};
