import { words } from '../plan.js';
import type { Scene } from './scene.js';

/** The members of batches and flows end at the same time, while they or their batches are cancelled and retried. */
export function batches(scene: Scene) {
  scene.some(2, 3, () => {
    const type = scene.pick(['batch', 'flow']);
    const isCancelled = scene.chance(0.25);
    const deadlineSeconds = scene.maybe(0.3, 2);
    const errorRate = scene.pick([0, 0.3, 0.5]);
    const jobs = scene.some(3, 5, () =>
      scene.job(
        scene.chance(isCancelled ? 0.35 : 0.1)
          ? scene.workflow(errorRate)
          : scene.code(errorRate, [30, 30, 400, 2_500]),
        {
          track: scene.maybe(0.6, true),
          delaySeconds: scene.maybe(deadlineSeconds ? 0 : 0.25, 1),
        },
      ),
    );
    const hasKeys = scene.chance(0.25);
    for (const [index, job] of jobs.entries()) {
      const after = scene.sample(jobs.slice(0, index), scene.integer(0, 2)).map(({ name }) => name);
      if (type === 'flow') Object.assign(job.options, { after, runAnyway: scene.maybe(0.3, true) });
      else if (hasKeys) job.options.uniqueKey = scene.pick([undefined, 'a', 'b']);
      else job.follows = scene.maybe(0.25, true);
      if (scene.chance(0.14)) scene.act('cancel', job);
      if (scene.chance(0.5))
        scene.act(scene.pick(['retry', 'retry-batch']), job, {
          ...scene.near(job, 'failure'),
          ...scene.maybe(0.6, scene.within(4_000)),
        });
    }
    const open =
      type === 'batch' ? scene.maybe(0.4, { open: true, openMs: scene.maybe(0.7, 700) }) : undefined;
    scene.add(type, {
      jobs,
      options: open ?? { deadlineSeconds, retentionSeconds: scene.maybe(0.3, 600) },
    });
    if (!isCancelled) return;
    const next = { type: 'retry-batch', target: jobs[0].name };
    scene.act('cancel-batch', jobs[0], {
      ...(scene.chance(0.5) ? scene.near(scene.pick(jobs)) : scene.within(1_500)),
      next,
    });
  });
  if (scene.chance(0.3)) busyBatch(scene);
}

/** So many members end within moments that one worker collects the successes of the others. */
function busyBatch(scene: Scene) {
  const errorRate = scene.pick([0, 0, 0.1]);
  const jobs = scene.some(26, 34, () => scene.job(scene.code(errorRate, [scene.integer(1, 150)])));
  scene.add('batch', { jobs, options: { open: scene.maybe(0.3, true) } });
  for (const type of words('cancel-batch retry-batch'))
    if (scene.chance(0.25)) scene.act(type, jobs[0], scene.near(scene.pick(jobs), 'end'));
}

/** Tracked jobs and chains throw, and are awaited, cancelled, moved, retried and deleted. */
export function statuses(scene: Scene) {
  scene.settings.history = scene.maybe(0.3, scene.pick([{ maxCount: 2 }, { maxAgeSeconds: 5 }]));
  const create = () =>
    scene.job(
      { ...scene.code(0.6), awaited: scene.maybe(0.4, true), hasProgress: scene.maybe(0.6, true) },
      {
        track: scene.pick([true, true, true, { retentionSeconds: 60 }, undefined]),
        delaySeconds: scene.maybe(0.3, 1),
      },
    );
  scene.some(4, 6, () => {
    const type = scene.pick(words('push push chain'));
    scene.add(type, { ...scene.within(500), jobs: type === 'push' ? [create()] : scene.some(2, 3, create) });
  });
  for (const job of scene.jobs) {
    if (scene.chance(0.3)) scene.act('cancel', job, undefined, { removes: scene.maybe(0.2, true) });
    if (scene.chance(job.options.delaySeconds ? 0.5 : 0.15))
      scene.act('reschedule', job, scene.near(job, 'reply reply start settlement'), {
        seconds: scene.pick([0, 3]),
        usesHandle: scene.maybe(0.6, true),
      });
    if (scene.chance(0.6))
      scene.act(scene.pick(words('retry retry retryAll forget')), job, scene.near(job, 'failure'));
  }
}

/** Several workers fire schedules that they have missed, that are paused, or whose jobs outlast the interval. */
export function schedules(scene: Scene) {
  scene.settings.backlogMs = scene.maybe(0.4, 7_000);
  scene.some(2, 3, () => {
    const job = scene.job(scene.chance(0.15) ? scene.workflow(0.2) : scene.code(0.3, [30, 400, 2_500]));
    const options = {
      everySeconds: 2,
      overlap: scene.maybe(0.5, 'skip'),
      missed: scene.pick([undefined, 'all', 'skip']),
    };
    scene.add('schedule', { ...scene.within(500), jobs: [job], options });
    if (scene.chance(0.3))
      scene.add('suspend', { target: job.name, ...scene.near(job), options: { seconds: 4 } });
    if (scene.chance(0.15)) scene.act('cancel', job);
  });
}
