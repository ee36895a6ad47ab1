import { GRACE_MS } from '../ledger.js';
import { type JobPlan, words } from '../plan.js';
import type { Scene } from './scene.js';

/** Jobs get the secrets of other jobs in every way, and quote them. Sometimes their worker is killed in between. */
export function secrets(scene: Scene) {
  Object.assign(scene.settings, {
    encryptionKeys: scene.pick([1, 2]),
    hasUnmarkedWorkers: scene.maybe(0.5, true),
    hasChunks: true,
    workers: scene.pick([1, 2]),
    leaseSeconds: 4,
  });
  const create = (errorRate: number, kind = scene.pick(words('plain plain chunk'))) =>
    scene.job(
      { class: kind, ...scene.code(errorRate, [30, 400]), hasProgress: scene.maybe(0.5, true) },
      { track: scene.maybe(0.8, true) },
    );
  // A failure cuts a line short, so its last job fails most often.
  const line = () => [create(0.1), create(0.2), create(0.7)];

  scene.add('pushMany', { jobs: scene.some(2, 5, () => create(0.5, 'chunk')) });
  scene.add('chain', { ...scene.within(500), jobs: line() });
  const nodes = line();
  for (const [index, { options }] of nodes.entries())
    options.after = index > 0 ? [nodes[index - 1].name] : [];
  scene.add('flow', { ...scene.within(500), jobs: nodes, options: {} });
  const parentOf = (child: JobPlan) =>
    scene.job({
      class: 'steps',
      steps: [
        { name: 'child1', type: 'child', child, caught: scene.maybe(0.6, true) },
        { name: 'run2', type: 'run', ...scene.code(0.5, [30]) },
      ],
    });
  const grandchild = scene.job(scene.code(0.4, [30]));
  scene.add('push', { ...scene.within(500), jobs: [parentOf(parentOf(grandchild))] });
  if (scene.chance(0.4))
    scene.add('fault', { ...scene.near(scene.pick(scene.jobs)), faults: [{ type: 'kill' }] });
}

/** No failed job is kept, and the only worker lacks the key of healthy jobs for longer than the grace. */
export function lateKeys(scene: Scene) {
  Object.assign(scene.settings, {
    encryptionKeys: 2,
    outdatedMs: GRACE_MS * scene.pick([2, 4]),
    failedJobs: false,
    workers: 1,
  });
  scene.some(3, 5, () => {
    const job = scene.job(scene.chance(0.3) ? scene.workflow(0) : {}, { track: scene.maybe(0.5, true) });
    scene.add('push', { ...scene.within(2_000), by: 'web2', jobs: [job] });
  });
}
