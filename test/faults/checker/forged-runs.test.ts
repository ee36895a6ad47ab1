// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { FENCED_LEASES } from '../targets/delivery-rules.js';
import { twoDone, ScriptedRun } from './scripted-run.js';

const ON_A_CHANNEL = {
  ...FENCED_LEASES,
  fenced: false,
  leases: false,
  silenceSeconds: 2,
  confirmsAcks: false,
};
const NOTHING_LEFT = { ready: 0, delayed: 0, reserved: 0, failed: 0, failedIds: [] };

describe('the checker rejects, under P1,', () => {
  it('a job that was accepted and never ran', () => {
    expect(twoDone().broken()).toEqual(['lost']);
  });

  it('a job that started, and whose worker died before its effect', () => {
    const run = twoDone().start('worker-1', 0).fault('killed', 'worker-1').exit('worker-1', null, 'SIGKILL');
    expect(run.broken()).toEqual(['lost']);
  });

  it('a job whose only settlement was stale', () => {
    const run = twoDone().start('worker-1', 0).fault('stopped', 'worker-1').pass(2.1).healed();
    expect(run.end('worker-1', 0).settle('worker-1', 0, { kind: 'settle-stale' }).broken()).toEqual(['lost']);
  });

  it('a job that was released and never redelivered', () => {
    const run = twoDone().start('worker-1', 0).threw('worker-1', 0);
    expect(run.settle('worker-1', 0, { operation: 'release' }).broken()).toEqual(['lost']);
  });

  it.each(['ready', 'delayed', 'reserved'])('jobs that are still %s after draining', (state) => {
    const run = twoDone({ leftovers: { ...NOTHING_LEFT, [state]: 1 } }).deliver('worker-1', 0);
    expect(run.broken()).toEqual(['left-behind']);
  });

  it('a run after which the backend did not return its counts', () => {
    expect(twoDone({ leftovers: null }).deliver('worker-1', 0).broken()).toEqual(['not-drained']);
  });
});

describe('the checker rejects, under P2,', () => {
  it('a job that nobody pushed', () => {
    expect(twoDone().deliver('worker-1', 0).deliver('worker-1', 7).broken()).toEqual(['unexpected']);
  });

  it('a rejected push that was stored anyway', () => {
    const run = new ScriptedRun({ jobs: 1 }).write('pusher', { kind: 'push-try', job: 0 });
    run.write('pusher', { kind: 'push-refused', job: 0 }).push(0).deliver('worker-1', 0);
    expect(run.deliver('worker-2', 0, 1, 'id-of-the-refused').broken()).toEqual(['unexpected']);
  });

  it('two copies of a push of which one was answered, and no other was tried', () => {
    const run = twoDone().deliver('worker-1', 0).deliver('worker-2', 0, 1, 'another-id');
    expect(run.broken()).toEqual(['unexpected']);
  });
});

describe('the checker rejects, under P3,', () => {
  it.each([
    ['was not interrupted', { killed: 'worker-1', afterSeconds: 10, deliveries: 2 }],
    ['was made by a worker that lived on', { killed: 'worker-3', afterSeconds: 0, deliveries: 2 }],
    ['already explains a delivery', { killed: 'worker-1', afterSeconds: 0, deliveries: 3 }],
  ])('a delivery after the ack, if the copy of that job %s', (_, { killed, afterSeconds, deliveries }) => {
    const run = twoDone({ rules: ON_A_CHANNEL }).write('worker-1', { kind: 'copied', id: 'id-0' });
    run.pass(afterSeconds).fault('killed', killed).exit(killed, null, 'SIGKILL').pass(10);
    for (let count = 0; count < deliveries; count += 1) run.deliver('worker-2', 0);
    expect(run.broken()).toEqual(['delivered-after-settlement']);
  });

  it('a delivery after a confirmed ack', () => {
    expect(twoDone().deliver('worker-1', 0).deliver('worker-2', 0, 2).broken()).toContain(
      'delivered-after-settlement',
    );
  });

  it('a delivery after a confirmed ack whose worker was killed later', () => {
    const run = twoDone()
      .deliver('worker-1', 0)
      .fault('killed', 'worker-1')
      .exit('worker-1', null, 'SIGKILL');
    expect(run.pass(2).deliver('worker-2', 0, 2).broken()).toContain('delivered-after-settlement');
  });

  it('a delivery after an unconfirmed ack whose connection was lost much later', () => {
    const run = twoDone({ rules: ON_A_CHANNEL }).deliver('worker-1', 0).pass(5).fault('cut', 'workers');
    expect(run.deliver('worker-2', 0).broken()).toEqual(['delivered-after-settlement']);
  });

  it('a delivery after an unconfirmed ack of a worker that was frozen, and back in touch, before', () => {
    const run = twoDone({ rules: ON_A_CHANNEL }).fault('stopped', 'worker-1').pass(2.6).healed();
    expect(run.pass(5).deliver('worker-1', 0).deliver('worker-2', 0).broken()).toEqual([
      'delivered-after-settlement',
    ]);
  });

  it('a delivery after an unconfirmed ack of a worker that was frozen when the ack had long left it', () => {
    const run = twoDone({ rules: ON_A_CHANNEL }).deliver('worker-1', 0).pass(1).fault('stopped', 'worker-1');
    expect(run.pass(2.6).deliver('worker-2', 0).healed().broken()).toEqual(['delivered-after-settlement']);
  });

  it('a delivery after a job failed permanently', () => {
    const leftovers = { ...NOTHING_LEFT, failed: 1, failedIds: ['id-0'] };
    const run = twoDone({ leftovers }).start('worker-1', 0).threw('worker-1', 0);
    run.settle('worker-1', 0, { operation: 'fail' });
    expect(run.deliver('worker-2', 0, 2).broken()).toContain('delivered-after-settlement');
  });
});

describe('the checker rejects, under P4,', () => {
  it('a job that was requeued, and had been done elsewhere by then', () => {
    const run = twoDone().deliver('worker-2', 0).pass(0.1).settle('worker-1', 0, { operation: 'defer' });
    expect(run.broken()).not.toEqual([]);
  });

  it('a job that was requeued when it had started elsewhere', () => {
    const run = twoDone({ rules: ON_A_CHANNEL }).start('worker-2', 0).pass(0.1);
    run.settle('worker-1', 0, { operation: 'defer', sentUs: run.nowUs });
    expect(run.end('worker-2', 0).settle('worker-2', 0).broken()).toEqual(['unexplained-duplicate']);
  });

  it('a third copy of a job whose worker was killed while it was requeued', () => {
    const run = twoDone({ rules: ON_A_CHANNEL }).start('worker-1', 0).threw('worker-1', 0);
    run.write('worker-1', { kind: 'copied', id: 'id-0' });
    run.fault('killed', 'worker-1').exit('worker-1', null, 'SIGKILL');
    for (const worker of ['worker-2', 'worker-3', 'worker-4']) run.start(worker, 0);
    for (const worker of ['worker-2', 'worker-3', 'worker-4']) run.end(worker, 0).settle(worker, 0);
    expect(run.broken()).toEqual(['unexplained-duplicate']);
  });

  it('a second delivery before the lease ended, though its worker was killed before the job had thrown', () => {
    const run = twoDone().start('worker-1', 0).fault('killed', 'worker-1');
    run.exit('worker-1', null, 'SIGKILL').deliver('worker-2', 0, 2);
    expect(run.broken()).toContain('unexplained-duplicate');
  });

  it('a second delivery without a cause', () => {
    const run = twoDone().start('worker-1', 0).deliver('worker-2', 0, 2).end('worker-1', 0);
    run.settle('worker-1', 0, { kind: 'settle-stale' });
    expect(run.broken()).toEqual(['unexplained-duplicate']);
  });

  it('a second delivery whose cause touched another worker', () => {
    const run = twoDone().start('worker-1', 0).fault('stopped', 'worker-2').pass(2.1).healed();
    run.deliver('worker-2', 0, 2).end('worker-1', 0).settle('worker-1', 0, { kind: 'settle-stale' });
    expect(run.broken()).toEqual(['unexplained-duplicate']);
  });

  it('a second delivery that came before the lease of a dead worker was over', () => {
    const run = twoDone().start('worker-1', 0).fault('killed', 'worker-1').exit('worker-1', null, 'SIGKILL');
    expect(run.pass(0.5).deliver('worker-2', 0, 2).broken()).toEqual(['unexplained-duplicate']);
  });

  it.each([false, true])('the same for a job that may have waited (short freeze before: %s)', (froze) => {
    const run = twoDone({ jobsWait: true });
    if (froze) run.fault('stopped', 'worker-1').pass(0.1).healed();
    run.start('worker-1', 0).fault('killed', 'worker-1').exit('worker-1', null, 'SIGKILL');
    expect(run.pass(0.5).deliver('worker-2', 0, 2).broken()).toEqual(['unexplained-duplicate']);
  });

  it('two further deliveries of which only one has a cause', () => {
    const run = twoDone().start('worker-1', 0).fault('killed', 'worker-1').exit('worker-1', null, 'SIGKILL');
    run.pass(2).start('worker-2', 0, 2).deliver('worker-3', 0, 3).end('worker-2', 0, 2);
    run.settle('worker-2', 0, { kind: 'settle-stale', attempt: 2 });
    expect(run.broken()).toEqual(['unexplained-duplicate']);
  });

  it('two deliveries after one release', () => {
    const run = twoDone().start('worker-1', 0).threw('worker-1', 0);
    run.settle('worker-1', 0, { operation: 'release' }).start('worker-2', 0, 2).start('worker-3', 0, 2);
    run.end('worker-2', 0, 2).settle('worker-2', 0, { attempt: 2 });
    run.end('worker-3', 0, 2).settle('worker-3', 0, { kind: 'settle-stale', attempt: 2 });
    expect(run.broken()).toContain('unexplained-duplicate');
  });

  it('a freeze that was too short to lose a lease', () => {
    const run = twoDone().start('worker-1', 0).fault('stopped', 'worker-1').pass(0.3).healed().pass(2);
    run.deliver('worker-2', 0, 2).end('worker-1', 0).settle('worker-1', 0, { kind: 'settle-stale' });
    expect(run.broken()).toEqual(['unexplained-duplicate']);
  });

  it('a worker that froze, where nothing expires while it is connected', () => {
    const run = twoDone({ rules: ON_A_CHANNEL }).start('worker-1', 0).fault('stopped', 'worker-1').pass(1);
    run.healed().deliver('worker-2', 0).end('worker-1', 0).settle('worker-1', 0);
    expect(run.broken()).toEqual(['unexplained-duplicate']);
  });

  it('an unconfirmed settlement that no fault had reached', () => {
    const run = twoDone().start('worker-1', 0).end('worker-1', 0);
    expect(run.settle('worker-1', 0, { kind: 'settle-unknown' }).broken()).toEqual(['unknown-without-fault']);
  });
});

describe('the checker rejects, under P5,', () => {
  it('a late ack that was applied', () => {
    const run = twoDone().start('worker-1', 0).fault('stopped', 'worker-1').pass(2.1).start('worker-2', 0, 2);
    run.healed().end('worker-1', 0).settle('worker-1', 0);
    run.end('worker-2', 0, 2).settle('worker-2', 0, { kind: 'settle-stale', attempt: 2 });
    expect(run.broken()).toContain('late-settlement-applied');
  });

  it('a late release that was applied', () => {
    const run = twoDone().start('worker-1', 0).fault('stopped', 'worker-1').pass(2.1).start('worker-2', 0, 2);
    run.healed().threw('worker-1', 0).settle('worker-1', 0, { operation: 'release' });
    run.end('worker-2', 0, 2).settle('worker-2', 0, { attempt: 2 });
    expect(run.broken()).toEqual(['late-settlement-applied']);
  });

  it('a late requeue that was applied', () => {
    const run = twoDone().start('worker-1', 0).fault('stopped', 'worker-1').pass(2.1);
    run.start('worker-2', 0, 2).healed().fault('second-signal', 'worker-1');
    run.settle('worker-1', 0, { operation: 'defer', sentUs: run.nowUs }).exit('worker-1', 1);
    run.end('worker-2', 0, 2).settle('worker-2', 0, { attempt: 2 });
    expect(run.broken()).toEqual(['late-settlement-applied']);
  });

  it('an effect of a stale release: the job came once more than it may', () => {
    const run = twoDone().start('worker-1', 0).fault('stopped', 'worker-1').pass(2.1).start('worker-2', 0, 2);
    run.healed().threw('worker-1', 0).settle('worker-1', 0, { kind: 'settle-stale', operation: 'release' });
    run
      .deliver('worker-3', 0, 3)
      .end('worker-2', 0, 2)
      .settle('worker-2', 0, { kind: 'settle-stale', attempt: 2 });
    expect(run.broken()).toContain('unexplained-duplicate');
  });

  it('two workers that both successfully settled the job', () => {
    const run = twoDone()
      .start('worker-1', 0)
      .fault('stopped', 'worker-1')
      .pass(2.1)
      .deliver('worker-2', 0, 2);
    run.healed().end('worker-1', 0).settle('worker-1', 0);
    expect(run.broken()).toContain('settled-twice');
  });

  it('one delivery that was settled twice', () => {
    const run = twoDone().deliver('worker-1', 0).settle('worker-1', 0);
    expect(run.broken()).toContain('settled-twice');
  });

  it('one delivery that was released twice', () => {
    const run = twoDone().start('worker-1', 0).threw('worker-1', 0);
    run.settle('worker-1', 0, { operation: 'release' }).settle('worker-1', 0, { operation: 'release' });
    expect(run.deliver('worker-1', 0, 2).broken()).toContain('settled-twice');
  });

  it('a current delivery that was reported as stale', () => {
    const run = twoDone()
      .start('worker-1', 0)
      .end('worker-1', 0)
      .settle('worker-1', 0, { kind: 'settle-stale' });
    expect(run.broken()).toContain('stale-without-reason');
  });
});

describe('the checker rejects, under P6 and P7,', () => {
  it('a worker that got SIGTERM and left its job unsettled', () => {
    const run = twoDone().start('worker-1', 0).fault('sigterm', 'worker-1').exit('worker-1');
    expect(run.pass(2).deliver('worker-2', 0, 2).broken()).toContain('unsettled-at-shutdown');
  });

  it('a job that was redelivered long after a forced stop', () => {
    const run = twoDone().start('worker-1', 0).fault('sigterm', 'worker-1');
    run.fault('second-signal', 'worker-1').exit('worker-1', 1).pass(30).deliver('worker-2', 0);
    expect(run.broken()).toContain('unsettled-at-shutdown');
  });

  it('a job that failed permanently and is not among the failed jobs', () => {
    const run = twoDone()
      .start('worker-1', 0)
      .threw('worker-1', 0)
      .settle('worker-1', 0, { operation: 'fail' });
    expect(run.broken()).toEqual(['dropped-unseen']);
  });

  it('a failed job that no worker reported', () => {
    const leftovers = { ...NOTHING_LEFT, failed: 1, failedIds: ['id-0'] };
    expect(twoDone({ leftovers }).deliver('worker-1', 0).broken()).toEqual(['failed-unseen']);
  });

  it('malformed bytes that nobody reported', () => {
    const run = twoDone().deliver('worker-1', 0).fault('poisoned', 'queue', { detail: 'malformed' });
    expect(run.broken()).toEqual(['malformed-unseen']);
  });
});

describe('the checker rejects a run that proves nothing:', () => {
  it('empty histories', () => {
    expect(new ScriptedRun().broken()).toEqual(['not-accepted']);
    expect(new ScriptedRun().verdict().violations).toHaveLength(3);
  });

  it('a job that was tried and never accepted', () => {
    const run = new ScriptedRun({ jobs: 1 })
      .fault('cut', 'pusher')
      .write('pusher', { kind: 'push-try', job: 0 });
    expect(run.write('pusher', { kind: 'push-unknown', job: 0 }).broken()).toEqual(['not-accepted']);
  });

  it('a fault that never happened', () => {
    const run = twoDone({ expectedHits: [{ fault: 'killed', while: 'delivery', times: 1 }] }).deliver(
      'worker-1',
      0,
    );
    expect(run.broken()).toEqual(['fault-missed']);
  });

  it('a fault that hit a worker that held no job', () => {
    const run = twoDone({ expectedHits: [{ fault: 'killed', while: 'delivery', times: 1 }] }).deliver(
      'worker-1',
      0,
    );
    expect(run.fault('killed', 'worker-1').exit('worker-1', null, 'SIGKILL').broken()).toEqual([
      'fault-missed',
    ]);
  });

  it('a fault of the network when no push was in flight', () => {
    const run = twoDone({ expectedHits: [{ fault: 'reply-dropped', while: 'push', times: 1 }] }).deliver(
      'worker-1',
      0,
    );
    expect(run.fault('reply-dropped', 'pusher').broken()).toEqual(['fault-missed']);
  });

  it('a worker that ended by itself', () => {
    expect(twoDone().deliver('worker-1', 0).exit('worker-1', 70).broken()).toEqual(['process-ended']);
  });

  it('a payload that changed, or any other internal error', () => {
    const run = twoDone()
      .deliver('worker-1', 0)
      .write('worker-1', { kind: 'defect', text: 'another payload' });
    expect(run.broken()).toEqual(['defect']);
  });
});

describe('a violation', () => {
  it('names the job and shows the lines', () => {
    const [violation] = twoDone().start('worker-1', 0).verdict().violations;
    expect(violation).toMatchObject({ promise: 'P1', text: 'job 0 was accepted but never completed' });
    expect(violation?.lines.map(({ kind }) => kind)).toEqual(['push-ok', 'start']);
  });
});
