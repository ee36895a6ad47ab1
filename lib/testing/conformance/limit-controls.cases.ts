import { canPause, interventionReaderOf, type LimitControls } from '../../contract/index.js';
import { CLOCK, type ConformanceCase, type Setup, topic } from './conformance-case.js';
import { at, expectSame } from './expect.js';
import { expectStarts, groupsOf, pauseFor, pushGrouped } from './groups.cases.js';
import type { Session } from './session.js';

/** Declares a case that a backend without the optional method `limitControls()` passes. */
function controlled(
  title: string,
  setup: Setup,
  body: (s: Session, controls: LimitControls) => Promise<void>,
): ConformanceCase {
  return topic('limits', { groups: true })(title, setup, async (s) => {
    const controls = groupsOf(s).limitControls?.();
    if (controls !== undefined) await body(s, controls);
  });
}

const DAILY = { max: 1, perSeconds: 86_400, burst: 1 };
const statusOf = (s: Session) => groupsOf(s).limitStatus(s.queue, 1);

export const limitControlCases = [
  ...[null, 'a'].flatMap((group) => {
    const scope = group === null ? 'a queue' : 'a group';
    const scoped = <Limits>(limits: Limits) => (group === null ? limits : { perGroup: limits });
    return [
      controlled(
        `an override limits ${scope} without limits, and counts its running jobs`,
        {},
        async (s, controls) => {
          await s.pushAll(['1', '2', '3', '4', '5'], { group });
          await s.take();
          await controls.override(s.queue, scoped({ concurrency: 2 }));
          await expectStarts(s, '2');
          await controls.override(s.queue, scoped({ concurrency: 3 }));
          await expectStarts(s, '3');
          await controls.override(s.queue, null);
          await expectStarts(s, '4', '5');
          expectSame((await statusOf(s)).limits, null, 'the limits after a reset');
        },
      ),
      controlled(
        `an override raises and lifts a used rate of ${scope}`,
        { limits: scoped({ rate: DAILY }), ...CLOCK },
        async (s, controls) => {
          await s.pushAll(['1', '2', '3', '4'], { group });
          await expectStarts(s, '1');
          await controls.override(s.queue, scoped({ rate: { ...DAILY, perSeconds: s.delaySeconds } }));
          await s.expectNothing('the new rate is used up');
          await s.passDelay();
          await expectStarts(s, '2');
          await controls.override(s.queue, scoped({ rate: null }));
          await expectStarts(s, '3', '4');
        },
      ),
    ];
  }),

  controlled(
    'overrides are merged, and other limits follow the configuration',
    { limits: { concurrency: 1, rate: DAILY } },
    async (s, controls) => {
      const parts = [{ concurrency: null }, { perGroup: { concurrency: 2 } }, { perGroup: { rate: DAILY } }];
      await Promise.all(parts.map((part) => controls.override(s.queue, part)));
      const { limits, configured, override } = await statusOf(s);
      const perGroup = { concurrency: 2, rate: DAILY };
      expectSame(override, { concurrency: null, perGroup }, 'the override');
      expectSame(configured, { concurrency: 1, rate: DAILY }, 'the configured limits');
      expectSame(limits, { rate: DAILY, perGroup: { ...perGroup, ordered: false } }, 'the limits');
      await pushGrouped(s, '-1', '-2');
      await expectStarts(s, '-1');
    },
  ),

  controlled(
    'an ordered group keeps its order under an override, and clearGroup() frees it',
    { limits: { perGroup: { concurrency: 1, ordered: true } } },
    async (s, controls) => {
      await controls.override(s.queue, { perGroup: { concurrency: 5 } });
      await pushGrouped(s, 'a1', 'a2');
      await s.settler.release(at(await expectStarts(s, 'a1'), 0), { delaySeconds: s.delaySeconds });
      await s.expectNothing('the first job waits for its retry');
      expectSame((await controls.groupStatus(s.queue, 'a')).heldBy, 'order', 'what holds back the group');
      expectSame(await controls.clearGroup(s.queue, 'a'), 2, 'the number of cleared jobs');
      await pushGrouped(s, 'a3');
      await expectStarts(s, 'a3');
    },
  ),

  controlled(
    'a group stays paused until it is resumed, also while it is empty',
    CLOCK,
    async (s, controls) => {
      const other = 'Zoë / 100%';
      await pushGrouped(s, 'a1', 'b1', '-1');
      for (const group of ['a', other]) await controls.pauseGroup(s.queue, group);
      for (const group of ['a', 'c']) await pauseFor(s, group);
      await expectStarts(s, '-1', 'b1');
      await controls.clearGroup(s.queue, 'a');
      await controls.override(s.queue, { perGroup: { rate: DAILY } });
      await controls.override(s.queue, null);
      expectSame((await statusOf(s)).pausedGroups, [other, 'a'], 'the paused groups');
      await s.passDelay();
      await s.expectNothing('no job is left');
      await pushGrouped(s, 'a2');
      await s.expectNothing('the group is paused');
      const { group: name, waiting, running, heldBy } = await controls.groupStatus(s.queue, 'a');
      expectSame([name, waiting, running, heldBy], ['a', 1, 0, 'paused'], 'the paused group');
      for (const group of ['a', other]) await controls.resumeGroup(s.queue, group);
      await expectStarts(s, 'a2');
      expectSame((await statusOf(s)).pausedGroups ?? [], [], 'the paused groups');
    },
  ),

  controlled(
    'the pauses and the override of a queue without jobs are listed until they end',
    { limits: {}, ...CLOCK },
    async (s, controls) => {
      const { backend, queue } = s;
      const reader = interventionReaderOf(backend);
      if (reader === undefined || !canPause(backend)) return;
      const override = { concurrency: null, perGroup: { rate: DAILY } };
      await backend.pauseQueue(queue);
      await controls.override(queue, override);
      await controls.pauseGroup(queue, 'Zoë / 100%');
      for (const group of [null, 'b']) await pauseFor(s, group);
      expectSame((await reader.queues()).includes(queue), true, 'whether the queue is listed');
      const found = await reader.read(queue);
      const names = found.pauses.map(({ group, until }) => `${until ? 'timed ' : ''}${group ?? 'queue'}`);
      expectSame(names.sort(), ['Zoë / 100%', 'queue', 'timed b', 'timed queue'], 'the pauses');
      expectSame(found.override?.limits, override, 'the override');
      await backend.resumeQueue(queue);
      await controls.override(queue, null);
      await controls.resumeGroup(queue, 'Zoë / 100%');
      await s.passDelay();
      expectSame(await reader.read(queue), { pauses: [], override: null }, 'what is left');
    },
  ),

  controlled(
    'clearGroup() removes only the waiting jobs of its group, and frees their keys',
    { unique: true },
    async (s, controls) => {
      await pushGrouped(s, 'a0');
      await s.take();
      await pushGrouped(s, '-1');
      for (const group of ['ab', 'a', 'A']) {
        await s.push(group, { group, uniqueKey: group });
        await s.fill(250, { group, delaySeconds: s.delaySeconds });
      }
      await s.fill(250, { group: 'a' });
      expectSame(await controls.clearGroup(s.queue, 'a'), 501, 'the number of cleared jobs');
      for (const [group, waiting, running] of [
        ['a', 0, 1],
        ['ab', 251, 0],
        ['none', 0, 0],
      ] as const)
        expectSame(
          await controls.groupStatus(s.queue, group),
          { group, waiting, running, heldBy: null },
          'the group',
        );
      await s.push('again', { group: 'a', uniqueKey: 'a' });
      await expectStarts(s, '-1', 'A', 'ab', 'again');
    },
  ),
];
