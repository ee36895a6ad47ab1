import { type Code, type JobPlan, words } from '../plan.js';
import type { Scene } from './scene.js';

/** A few jobs kill every process that runs them, among healthy jobs of all kinds. */
export function crashes(scene: Scene) {
  const { settings } = scene;
  const queues = words('default second third').slice(0, scene.integer(1, 3));
  const hasOwnSlots = scene.chance(0.3);
  const hasGroups = settings.profile !== 'broker' && scene.chance(0.3);
  Object.assign(settings, {
    queues,
    leaseSeconds: scene.pick([4, 10]),
    workers: scene.integer(1, 3),
    concurrency: scene.pick([1, 3, 10, 10]),
    ownSlots: hasOwnSlots ? queues.map(() => scene.integer(1, 4)) : undefined,
    prefetch: scene.maybe(0.3, scene.pick([2, 20])),
    crashAllowance: scene.pick([undefined, undefined, undefined, undefined, 1, 2, 5]),
    backlogMs: scene.maybe(0.5, 500),
    limits: hasGroups ? { perGroup: { concurrency: 2 } } : undefined,
  });
  const create = (code: Code, maxAttempts: number) => {
    const kind = scene.pick(words('plain plain tracked keyed steps'));
    const queue = scene.pick(queues);
    return scene.job(kind === 'steps' ? inSecondStep(code) : code, {
      queue,
      maxAttempts,
      track: kind === 'tracked' || undefined,
      uniqueKey: kind === 'keyed' ? `key${scene.jobs.length + 1}` : undefined,
      group: hasGroups && queue === 'default' ? scene.pick(['x', 'y', undefined]) : undefined,
    });
  };
  scene.some(1, scene.pick([1, 3]), () =>
    create({ killsAfterMs: scene.pick([0, 0, 20, 300, 2_000, 7_000]) }, scene.pick([1, 1, 3, 10])),
  );
  scene.some(6, 14, () => create({ ms: scene.pick([1, 30, 400, 1_500, 8_000]) }, scene.pick([1, 1, 2, 3])));
  if (scene.chance(0.4)) create({ ms: scene.pick([90_000, 90_000, 400_000]) }, 1);
  const spanMs = scene.pick([0, 300, 20_000]);
  for (const job of scene.sample(scene.jobs, scene.jobs.length))
    scene.add('push', { ...scene.within(spanMs), jobs: [job] });
}

function inSecondStep(code: Code): Partial<JobPlan> {
  return {
    class: 'steps',
    steps: [
      { name: 'run1', type: 'run' },
      { name: 'run2', type: 'run', ...code },
    ],
  };
}
