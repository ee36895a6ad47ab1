// @module-tag no-server
import { expect, it } from 'vitest';
import { newIntent, pendingPushesOf } from '../../../lib/features/keys/intent-record.js';
import * as key from '../../../lib/features/keys/key-record.js';

const NOW = 1_000_000;
const LATER = NOW + 6_000;
const END = { state: 'succeeded', keepSeconds: 60 } as const;

const bodyOf = (id: string, fields = {}): any => ({
  id,
  track: {},
  pushedAt: new Date(NOW).toISOString(),
  ...fields,
});
const offerOf = (id: string, fields = {}): any => ({
  key: 'q:k',
  template: { body: bodyOf(id) },
  onDuplicate: 'replace',
  order: [NOW, 1],
  ...fields,
});
const messageOf = (id: string, fields = {}): any => ({ id, body: bodyOf(id, fields), header: { serial: 1 } });

/** Names the states of a record's jobs, as the table in key-record.ts does. */
function statesOf(record: key.KeyRecord | undefined, now = NOW): string {
  if (record === undefined) return 'unchanged';
  const { next, replaced, sent, last } = record;
  const states = [
    next && `${key.jobIdOf(next)} ${key.nextStateOf(next, now)}`,
    ...replaced.map((job) => `${key.jobIdOf(job)} replaced`),
    ...sent
      .filter(({ id }) => !key.isPlacedNext(record, id))
      .map((job) => `${job.id} ${key.postponedUntil(job) ? 'postponed' : 'holding'}`),
    last && `${last.id} ${last.end ? 'ended' : 'last'}`,
  ];
  return states.filter(Boolean).join(', ');
}

const waiting = key.withNext(key.UNUSED_KEY, offerOf('a'), [NOW, 1], NOW);
const delayed: any = key.nextRescheduled(waiting, 'a', 60, NOW, NOW);
const sending: any = key.sendBegun(waiting, 'backend', null, NOW);
const holding = key.handedOver(key.sendBegun(waiting, 'record', null, NOW));
const replacing = key.withNext(waiting, offerOf('b'), [NOW, 2], NOW);
const placed = key.adopted(key.UNUSED_KEY, offerOf('a', { isPlaced: true }), null, NOW);
const { loaded }: any = key.keyRecordType('timer', 60);
/** As version 0.5.0 stores it. */
const storedPlaced = { ...placed, next: null, sent: [{ ...placed.sent[0]!, asNext: placed.next! }] };
const late = (fields = {}) => key.adopted(holding, offerOf('b', { order: [NOW, 0], ...fields }), null, NOW);

it.for<[string, key.KeyRecord | undefined, string]>([
  ['a push', waiting, 'a waiting, a last'],
  ['a second push', replacing, 'b waiting, a replaced, b last'],
  ['an advance', key.advanced(replacing, replacing, key.handedOver, NOW), 'b last'],
  ['an outdated advance', key.advanced(replacing, waiting, key.handedOver, NOW), 'unchanged'],
  ['a send', sending, 'a sending, a last'],
  ['a send to a broker', holding, 'a holding, a last'],
  ['an early send to a broker', key.sendBegun(delayed, 'record', null, NOW), 'a waiting, a last'],
  ['a refused send', key.sendRefused(sending, NOW), 'a waiting, a last'],
  ['a holder during a send', key.blocked(sending, 'backend', NOW), 'a sending, a last'],
  ['a holder after a lost send', key.blocked(sending, 'backend', LATER), 'a waiting, a last'],
  ['a reschedule during a send', key.nextRescheduled(sending, 'a', 1, NOW, NOW), 'unchanged'],
  ['a cancellation', key.nextCancelled(waiting, 60), 'a replaced, a ended'],
  ['a delivery', key.notedInQueue(sending, messageOf('a'), NOW), 'a last'],
  [
    'a delivery with the key in its body',
    key.notedInQueue(null, messageOf('a', { key: 'k' }), NOW),
    'a holding, a last',
  ],
  ['a superseded delivery', key.notedInQueue(holding, messageOf('b'), NOW, true), 'unchanged'],
  ['a postponement', key.postponed(holding, holding.sent[0], LATER), 'a postponed, a last'],
  ['an end', key.withEnd(holding, 'a', END), 'a ended'],
  ['an end without a worker', key.holderEnded(null, bodyOf('a'), END, false), 'a ended'],
  ['the end of an old job', key.holderEnded(waiting, bodyOf('b'), END, false), 'a waiting, a last'],
  ['a retry', key.retried(key.withEnd(holding, 'a', END), bodyOf('a'), NOW), 'a holding, a last'],
  ['a forgotten job', key.lastForgotten(key.heldForLater(null, 'a', 60, NOW), 'a'), ''],
  ['a placed push', placed, 'a placed, a last'],
  ['the delivery of a placed job', key.notedInQueue(placed, messageOf('a', { key: 'k' }), NOW), 'unchanged'],
  ['the end of a placed job', key.withEnd(placed, 'a', END), 'a ended'],
  ['the loading of a placed job', loaded(storedPlaced), 'a placed, a last'],
  [
    'the loading of an outdated placed job',
    loaded(key.handedOver(key.withNext(storedPlaced, offerOf('b'), [NOW, 2], NOW))),
    'a holding, b last',
  ],
  ['a late commit', late(), 'b waiting, a holding, b last'],
  ['the late commit of a placed job', late({ isPlaced: true }), 'a holding, b holding, b last'],
])('gives the jobs of a key their states after %s', ([, record, expected]) => {
  expect(statesOf(record)).toBe(expected);
});

it('counts a send as unconfirmed after its lease', () => {
  expect(statesOf(sending, LATER)).toBe('a unconfirmed, a last');
});

it.for([
  [undefined, NOW, undefined, 'unsent'],
  ['placing', NOW, undefined, 'placing'],
  ['placing', NOW, 'a', 'placed'],
  ['placing', LATER, undefined, 'unsent'],
  ['placed', LATER, undefined, 'placed'],
] as const)(
  'reads an intent (place: %s, time: %i, delivered: %s) as %s',
  ([place, now, delivered, state]) => {
    const view: any = { now, record: { updatedAt: NOW }, value: newIntent(offerOf('a'), 1, place) };
    expect(pendingPushesOf([view], delivered)).toMatchObject([{ id: 'a', state, onDuplicate: 'replace' }]);
  },
);
