// Runs the SQS emulator in a worker thread, so that its `Date.now` can be shifted without affecting the test.
import { parentPort } from 'node:worker_threads';

const now = Date.now;
let passedMs = 0;
Date.now = () => now() + passedMs;

const { startFauxqs } = await import('fauxqs');
let server;

const operations = {
  start: async () => {
    passedMs = 0;
    server = await startFauxqs({ port: 0, logger: false });
    return server.port;
  },
  stop: () => server.stop(),
  advance: (seconds) => void (passedMs += seconds * 1_000),
  createQueue: (name, attributes) => {
    if (server.inspectQueue(name) === undefined) server.createQueue(name, { attributes });
  },
  deleteQueue: (name) => server.deleteQueue(name),
  inspect: (name) => server.inspectQueue(name)?.messages ?? null,
};

async function respond({ id, operation, args }) {
  try {
    const answer = await operations[operation](...args);
    parentPort.postMessage({ id, answer }, []);
  } catch (error) {
    parentPort.postMessage({ id, error }, []);
  }
}

parentPort.on('message', (message) => void respond(message));
