import { words } from '../plan.js';
import type { Scene } from './scene.js';

/** Short tracked jobs without records are read, cancelled and moved while they start and end, next to jobs with keys. */
export function lazyJobs(scene: Scene) {
  const hasChunks = scene.maybe(0.15, true);
  Object.assign(scene.settings, {
    history: scene.maybe(0.6, scene.pick([{ maxCount: 1 }, { maxCount: 3 }, { maxAgeSeconds: 2 }])),
    // A worker can send several requests between two of a distant caller.
    ...scene.maybe(0.5, { distant: scene.pick(['ops', 'web']), workerLagMs: 30 }),
    backlogMs: scene.maybe(0.2, 1_000),
    hasChunks,
  });
  const create = () => {
    const isKeyed = scene.chance(0.15);
    const fields = {
      ...scene.code(0.2, [undefined, undefined, 30, 30, 400, 1_500]),
      class: hasChunks && scene.maybe(0.5, 'chunk'),
      awaited: scene.maybe(0.3, true),
      hasProgress: scene.maybe(0.2, true),
    };
    return scene.job(fields, {
      track: true,
      uniqueKey: isKeyed ? `key${scene.jobs.length}` : undefined,
      delaySeconds: scene.maybe(0.3, scene.pick([0.2, 1])),
    });
  };
  scene.some(4, 7, () => {
    const type = scene.pick(words('push push pushMany'));
    scene.add(type, {
      ...scene.within(1_500),
      jobs: type === 'push' ? [create()] : scene.some(2, 4, create),
    });
  });
  const near = (job) => scene.near(job, 'reply reply delivery delivery start end end settlement outcome');
  for (const job of scene.jobs) {
    if (scene.chance(0.6)) scene.act('status', job, near(job), { times: scene.pick([1, 6]) });
    if (scene.chance(0.2)) scene.act('result', job, near(job));
    if (scene.chance(0.3)) scene.act('cancel', job, near(job), { removes: scene.maybe(0.2, true) });
    if (scene.chance(job.options.delaySeconds ? 0.5 : 0.15))
      scene.act('reschedule', job, near(job), { seconds: scene.pick([0, 1]), usesHandle: true });
    if (scene.chance(0.2)) scene.act('history', job, scene.near(job, 'end outcome'));
  }
  for (const type of words('clear wipeHistory'))
    if (scene.chance(0.2)) scene.add(type, near(scene.pick(scene.jobs)));
}

/** Faults hit the claims, the acks and the calls of `lazyJobs()`. Some of these runs have few slots, and prefetch. */
export function lazyFaults(scene: Scene) {
  const prefetching = scene.maybe(0.3, { concurrency: scene.pick([1, 2]), prefetch: 2 });
  Object.assign(scene.settings, { leaseSeconds: 4, crashAllowance: 1, ...prefetching });
  // A lone worker that stalls gets its own jobs again.
  if (scene.chance(0.25)) scene.settings.workers = 1;
  const faults = () => [
    {
      type: scene.pick(
        words('kill stop freeze freeze slow slow lose-reply lose-reply lose-request late-request refuse'),
      ),
      ms: scene.pick([50, 400, 2_000, 7_000, 15_000]),
      skip: scene.maybe(0.4, scene.integer(1, 3)),
      onlyWrites: scene.maybe(0.6, true),
    },
  ];
  for (const event of scene.events) event.faults = scene.maybe(0.15, faults());
  for (const job of scene.jobs) {
    if (scene.chance(0.7)) job.options.maxAttempts = 3;
    if (scene.chance(0.03)) job.does = ['crash', 'crash'];
    if (scene.chance(0.1)) job.options.expiresInSeconds = 2;
    // This cancellation overtakes the ack.
    if (scene.chance(0.2))
      scene.act('cancel', job, { when: { job: job.name, moment: 'settlement', holdMs: 300 } });
    const { when } = scene.near(job, 'delivery start end end settlement settlement write');
    if (scene.chance(0.35)) scene.add('fault', { when, faults: faults() });
  }
}
