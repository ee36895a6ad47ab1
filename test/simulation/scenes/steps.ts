import { type JobPlan, type StepPlan, words } from '../plan.js';
import type { Scene } from './scene.js';

/** Signals of several names, some of them repeated, arrive before, during and after the waits. */
export function signals(scene: Scene) {
  scene.settings.deadlineSeconds = scene.maybe(0.15, 6);
  const stepAt = (index: number): StepPlan => {
    const type = scene.pick(['wait', 'wait', 'wait', 'sleep', 'run'] as const);
    const own = {
      wait: {
        signals: scene.pick([['go'], ['stop'], ['go', 'stop']]),
        seconds: scene.pick([undefined, 1, 3]),
      },
      sleep: { seconds: scene.pick([0.3, 1, 2]), isDate: scene.maybe(0.3, true) },
      run: { ...scene.code(0.2), undo: scene.maybe(0.3, {}) },
    };
    return { name: `${type}${index + 1}`, type, parallel: scene.maybe(0.25, true), ...own[type] };
  };
  scene.some(2, 3, () => {
    const job = scene.job(
      { class: 'steps', steps: scene.some(3, 5, stepAt) },
      { delaySeconds: scene.maybe(0.2, 1) },
    );
    scene.add('push', { jobs: [job] });
    scene.some(4, 7, () => {
      const name = scene.pick(['go', 'go', 'stop']);
      const timing = scene.chance(0.5)
        ? scene.near(job, 'write write reply waiting delivery outcome')
        : scene.within(5_000);
      const key = scene.maybe(0.5, `${name}${scene.integer(1, 2)}`);
      scene.act('signal', job, timing, { name, key, isElsewhere: scene.maybe(0.1, true) });
    });
    if (scene.chance(0.2)) scene.act('cancel', job);
  });
  // Each of these waits gets just one signal, so no other makes up for a lost wake-up.
  scene.some(2, 2, () => {
    const job = scene.job({
      class: 'steps',
      steps: [{ name: 'wait1', type: 'wait', signals: ['go', 'stop'] }],
    });
    const timing = {
      when: { job: job.name, moment: 'waiting' },
      ...scene.within(scene.pick([10, 100, 1_000])),
    };
    scene.add('push', { jobs: [job] });
    scene.add('signal', {
      target: job.name,
      ...timing,
      options: { name: scene.pick(['go', 'stop']), isElsewhere: scene.maybe(0.2, true) },
    });
  });
  // A paused queue wakes a job long after its timeout, when later signals are there too.
  if (scene.chance(0.5)) {
    const job = scene.job({
      class: 'steps',
      steps: [{ name: 'wait1', type: 'wait', seconds: 1 }, stepAt(1)],
    });
    scene.add('push', { jobs: [job] });
    scene.add('pause', { afterMs: 500, options: { seconds: 3 } });
    scene.act('signal', job, { afterMs: scene.pick([700, 2_500, 2_500, 3_000]) });
  }
  if (scene.settings.deadlineSeconds) {
    const steps = scene.some(4, 4, (index): StepPlan => ({
      name: `run${index + 1}`,
      type: 'run',
      ms: 2_500,
      undo: scene.maybe(0.5, {}),
    }));
    scene.add('push', { jobs: [scene.job({ class: 'steps', steps })] });
  }
}

function saga(scene: Scene, isChild: boolean): JobPlan {
  const steps = scene.some(2, isChild ? 2 : 5, (index): StepPlan => {
    const type = index === 0 ? 'run' : scene.pick(['run', 'run', isChild ? 'sleep' : 'child'] as const);
    const step = {
      name: `${type}${index + 1}`,
      type,
      parallel: scene.maybe(0.25, true),
      caught: scene.maybe(0.25, true),
    };
    if (type === 'sleep') return { ...step, seconds: scene.pick([1, 4]) };
    if (type === 'child')
      return { ...step, child: scene.chance(0.5) ? saga(scene, true) : scene.job(scene.code(0.5)) };
    return {
      ...step,
      ...scene.code(index === 0 ? 0.15 : 0.5),
      retries: scene.maybe(0.5, scene.retries()),
      undo: scene.maybe(0.55, scene.code(0.25, [undefined, 400])),
      checkpoint: scene.maybe(0.15, true),
      sensitive: scene.maybe(0.15, true),
    };
  });
  return scene.job({ class: 'steps', steps });
}

/** Steps, undos and children throw, while their jobs are cancelled and retried. */
export function sagas(scene: Scene) {
  scene.some(3, 4, () => {
    const job = saga(scene, false);
    scene.add('push', { jobs: [{ ...job, awaited: scene.maybe(0.2, true) }] });
    if (scene.chance(0.3)) scene.act('cancel', job);
    if (scene.chance(0.4))
      scene.act(scene.pick(words('retry retry retryAll')), job, scene.near(job, 'failure'));
  });
  if (scene.chance(0.3)) scene.act('cancel', scene.pick(scene.jobs));
}

/** Children end just as their parents park, or are still at work when those fail or are cancelled. */
export function families(scene: Scene) {
  const childAt = (index: number, fields: Partial<JobPlan>): StepPlan => ({
    name: `child${index}`,
    type: 'child',
    child: scene.job(fields),
  });
  const push = (steps: StepPlan[]) => {
    const job = scene.job({ class: 'steps', steps });
    scene.add('push', { jobs: [job], ...scene.within(200) });
    return job;
  };
  const { jitterMs = 0, workerLagMs = 1 } = scene.settings;
  const requestMs = 2 * workerLagMs + jitterMs;
  scene.some(3, 3, () =>
    push([
      { ...childAt(1, {}), parallel: true },
      { name: 'run2', type: 'run', ms: scene.integer(2 * requestMs, 20 * requestMs) },
    ]),
  );
  scene.some(3, 3, () => {
    const child = childAt(2, scene.chance(0.5) ? scene.workflow(0.3) : scene.code(0.3, [2_500]));
    const steps: StepPlan[] = [{ name: 'run1', type: 'run', undo: scene.maybe(0.4, {}) }, child];
    if (scene.chance(0.6)) {
      const parent = push(steps);
      return scene.act('cancel', scene.chance(0.7) ? parent : child.child, scene.near(child.child, 'start'));
    }
    child.parallel = true;
    const parent = push([...steps, childAt(3, { ms: 400, does: ['fail'] })]);
    scene.act('retry', parent, scene.near(parent, 'failure'));
  });
  // This parent has nothing to undo, and is retried after the cancellation of its child has failed it.
  const cancelled = childAt(1, { ms: 2_500 });
  const retried = push([cancelled]);
  scene.act('cancel', cancelled.child, scene.near(cancelled.child, 'start'));
  scene.act('retry', retried, scene.near(retried, 'failure'));
  // An operator retries only the child that has failed this parent.
  const failing = childAt(1, { does: ['fail'] });
  scene.act('retry', failing.child, { ...scene.near(push([failing]), 'failure'), ...scene.within(500) });
}

/** A handler blocks its process between two steps, until another worker has taken its job. */
export function stalls(scene: Scene) {
  scene.settings.leaseSeconds = 4;
  scene.some(3, 3, (index) => {
    const job = index === 2 ? saga(scene, false) : scene.job(scene.workflow(0.2));
    scene.pick(job.steps).stallMs = scene.pick([6_000, 9_000]);
    scene.add('push', { jobs: [job], afterMs: index * 9_000 });
  });
}
