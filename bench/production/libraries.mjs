// The libraries of the production benchmark, and its targets. Libraries with the same `store` take turns on one server.
import { figureIn } from '../compare/figures.mjs';
import { atMost, ratios } from '../compare/targets.mjs';

const library = (name, title, more) => ({
  name,
  title,
  kind: 'peer',
  package: name,
  driver: name,
  store: name,
  ...more,
});

const kinetis = library('ours', 'Kinetis Queue', { kind: 'ours' });
const onEmptyStore = {
  ...kinetis,
  name: 'empty',
  title: 'on an empty store',
  store: 'empty',
  sizes: { kept: 0, failed: 0, delayed: 0 },
};
/** Jobs share requests at a higher rate, so one rate alone says little about a server's capacity. */
const busy = {
  ...kinetis,
  name: 'busy',
  title: 'at ten times the rate, for half as long',
  rateFactor: 10,
  timeFactor: 0.5,
};
const pgBoss = library('pg-boss', 'pg-boss with NOTIFY', { options: { notify: true } });

export const libraries = {
  postgres: [
    kinetis,
    onEmptyStore,
    busy,
    pgBoss,
    { ...pgBoss, name: 'pg-boss-polling', title: 'pg-boss with polling', options: { notify: false } },
    // It deletes a job that has succeeded.
    library('graphile-worker', 'Graphile Worker', { sizes: { kept: 0 } }),
  ],
  redis: [kinetis, onEmptyStore, busy, library('bullmq', 'BullMQ')],
};

const cpuOver = (bounds) =>
  Object.entries(bounds).flatMap(([other, bound]) => ratios(['cpuMsPerJob'], 'ours', other, atMost(bound)));

const requestsPerJob = {
  what: 'requestsPerJob: ours',
  figureOf: (result) => figureIn(result, 'requestsPerJob', 'ours'),
  ...atMost(9),
};

export const targets = {
  postgres: [...cpuOver({ empty: 1.2, 'pg-boss': 1, 'pg-boss-polling': 1 }), requestsPerJob],
  redis: cpuOver({ empty: 1.2, bullmq: 1 }),
};
