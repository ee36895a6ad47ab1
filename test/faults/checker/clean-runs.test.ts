// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { ON_A_CHANNEL, twoDone, ScriptedRun } from './scripted-run.js';

describe('the checker accepts a run', () => {
  it('in which each job ran once', () => {
    const verdict = twoDone().deliver('worker-1', 0).verdict();
    expect(verdict.violations).toEqual([]);
    expect(verdict.counts).toEqual({
      attempted: 3,
      accepted: 3,
      handled: 3,
      lost: 0,
      unexpected: 0,
      duplicated: 0,
      recovered: 0,
    });
  });

  it('in which a job was released and was redelivered', () => {
    const run = twoDone().start('worker-1', 0).threw('worker-1', 0);
    const verdict = run.settle('worker-1', 0, { operation: 'release' }).deliver('worker-2', 0, 2).verdict();
    expect(verdict).toMatchObject({ violations: [], causes: { returned: 1 }, counts: { duplicated: 1 } });
  });

  it('in which a deferred job started again before its worker got the response', () => {
    const run = twoDone().start('worker-1', 0).threw('worker-1', 0).start('worker-1', 0);
    const verdict = run
      .settle('worker-1', 0, { operation: 'defer' })
      .end('worker-1', 0)
      .settle('worker-1', 0)
      .verdict();
    expect(verdict).toMatchObject({ violations: [], causes: { returned: 1 } });
  });

  it('in which a worker was killed in mid-job and the job was redelivered after its lease expired', () => {
    const run = twoDone({ expectedHits: [{ fault: 'killed', while: 'delivery', times: 1 }] }).start(
      'worker-1',
      0,
    );
    const verdict = run
      .fault('killed', 'worker-1')
      .exit('worker-1', null, 'SIGKILL')
      .pass(2)
      .deliver('worker-2', 0, 2)
      .verdict();
    expect(verdict).toMatchObject({ violations: [], causes: { 'worker-died': 1 }, counts: { recovered: 1 } });
  });

  it('in which a worker ended a job between the record of its kill and the signal', () => {
    const run = twoDone().start('worker-1', 0).fault('killed', 'worker-1').end('worker-1', 0);
    expect(run.exit('worker-1', null, 'SIGKILL').broken()).toEqual([]);
  });

  it('in which a worker was killed with a job that it had deferred and got again, before it recorded the deferral', () => {
    const run = twoDone().start('worker-1', 0).threw('worker-1', 0).start('worker-1', 0);
    run.fault('killed', 'worker-1').exit('worker-1', null, 'SIGKILL').pass(2);
    expect(run.deliver('worker-2', 0, 2).broken()).toEqual([]);
  });

  it('in which a job threw between the record of its kill and the signal, and was requeued', () => {
    const run = twoDone().start('worker-1', 0).fault('killed', 'worker-1').threw('worker-1', 0);
    expect(run.exit('worker-1', null, 'SIGKILL').deliver('worker-2', 0, 2).broken()).toEqual([]);
  });

  it.each([
    ['goes on', false, false],
    ['ends before the answer', true, false],
    ['ends behind the answer', false, true],
  ])(
    'in which a forced stop gets a late response for requeuing a job whose handler %s',
    (_, before, behind) => {
      const run = twoDone().start('worker-1', 0).fault('sigterm', 'worker-1');
      const sentUs = run.fault('second-signal', 'worker-1').pass(1).nowUs;
      run.start('worker-2', 0).pass(1);
      if (before) run.end('worker-1', 0);
      run.settle('worker-1', 0, { operation: 'defer', sentUs });
      if (behind) run.end('worker-1', 0);
      run.end('worker-2', 0).settle('worker-2', 0).exit('worker-1', 1);
      expect(run.verdict()).toMatchObject({ violations: [], causes: { returned: 1 } });
    },
  );

  it('in which a job that never started where it was requeued ran elsewhere before that was written down', () => {
    const run = twoDone().fault('sigterm', 'worker-1');
    const sentUs = run.nowUs;
    run.start('worker-2', 0).end('worker-2', 0).pass(0.1);
    run.settle('worker-1', 0, { operation: 'defer', sentUs }).settle('worker-2', 0).exit('worker-1', 0);
    expect(run.verdict()).toMatchObject({ violations: [], causes: { returned: 1 } });
  });

  it.each([0.02, 5])(
    'in which a job was done elsewhere %s s before its give-back was confirmed',
    (seconds) => {
      const run = twoDone({ rules: ON_A_CHANNEL }).fault('sigterm', 'worker-1');
      const sentUs = run.nowUs;
      run.deliver('worker-2', 0).pass(seconds).settle('worker-1', 0, { operation: 'defer', sentUs });
      expect(run.exit('worker-1', 0).verdict()).toMatchObject({ violations: [], causes: { returned: 1 } });
    },
  );

  it('in which a worker was killed when the job that threw had been requeued', () => {
    const run = twoDone().start('worker-1', 0).threw('worker-1', 0).fault('killed', 'worker-1');
    const verdict = run.exit('worker-1', null, 'SIGKILL').deliver('worker-2', 0, 2).verdict();
    expect(verdict).toMatchObject({ violations: [], causes: { returned: 1 } });
  });

  it('in which a worker was killed after the effect, and the ack had been applied', () => {
    const run = twoDone().start('worker-1', 0).end('worker-1', 0).fault('killed', 'worker-1');
    expect(run.exit('worker-1', null, 'SIGKILL').broken()).toEqual([]);
  });

  it('in which a frozen worker came back to a job that was another’s, and was told so', () => {
    const run = twoDone()
      .start('worker-1', 0)
      .fault('stopped', 'worker-1')
      .pass(2.1)
      .deliver('worker-2', 0, 2);
    const verdict = run.healed().end('worker-1', 0).settle('worker-1', 0, { kind: 'settle-stale' }).verdict();
    expect(verdict).toMatchObject({ violations: [], causes: { 'lease-ended': 1 } });
  });

  it.for([
    ['run', []],
    ['pusher', ['unexplained-duplicate']],
  ])('in which a lease ended during a lag of the %s only if that serves the workers', ([process, broken]) => {
    const run = twoDone()
      .start('worker-1', 0)
      .end('worker-1', 0)
      .pass(5)
      .write(process, { kind: 'lag', ms: 5_000 });
    run.settle('worker-1', 0, { kind: 'settle-stale' }).deliver('worker-2', 0, 2);
    expect(run.broken()).toEqual(broken);
  });

  it('in which a prefetched job lost its lease during an outage, and was requeued just after it', () => {
    const run = twoDone().fault('server-stopped', 'server').pass(2.1).healed().deliver('worker-2', 0, 2);
    run.settle('worker-1', 0, { kind: 'settle-stale', operation: 'release' });
    expect(run.broken()).toEqual([]);
  });

  it('in which a worker was frozen before its handler started, and started when the job was done', () => {
    const run = twoDone().fault('stopped', 'worker-1').pass(2.1).deliver('worker-2', 0, 2).healed();
    run.start('worker-1', 0).end('worker-1', 0).settle('worker-1', 0, { kind: 'settle-stale' });
    expect(run.broken()).toEqual([]);
  });

  it('in which a worker was frozen before its handler started, and started while the job ran elsewhere', () => {
    const run = twoDone().fault('stopped', 'worker-1').pass(2.1).start('worker-2', 0, 2).healed();
    run.start('worker-1', 0).end('worker-2', 0, 2).settle('worker-2', 0, { attempt: 2 });
    run.end('worker-1', 0).settle('worker-1', 0, { kind: 'settle-stale' });
    expect(run.broken()).toEqual([]);
  });

  it('in which a push of unknown outcome was made again and both copies ran', () => {
    const run = twoDone({ jobs: 4 }).deliver('worker-1', 0).fault('reply-dropped', 'pusher');
    run.write('pusher', { kind: 'push-try', job: 3 }).write('pusher', { kind: 'push-unknown', job: 3 });
    const verdict = run
      .push(3)
      .deliver('worker-1', 3)
      .deliver('worker-2', 3, 1, 'id-of-the-first-push')
      .verdict();
    expect(verdict).toMatchObject({
      violations: [],
      causes: { 'push-unknown': 1 },
      counts: { duplicated: 1 },
    });
  });

  it('in which an unconfirmed settlement was not applied, and the job was redelivered', () => {
    const run = twoDone().start('worker-1', 0).end('worker-1', 0).fault('reply-dropped', 'workers');
    const verdict = run
      .settle('worker-1', 0, { kind: 'settle-unknown' })
      .pass(2)
      .deliver('worker-2', 0, 2)
      .verdict();
    expect(verdict).toMatchObject({ violations: [], causes: { 'settlement-unknown': 1 } });
  });

  it('in which an ack without a response was lost with its connection', () => {
    const run = twoDone({ rules: ON_A_CHANNEL }).deliver('worker-1', 0).fault('cut', 'workers');
    expect(run.deliver('worker-2', 0).verdict()).toMatchObject({
      violations: [],
      causes: { 'connection-lost': 1 },
    });
  });

  it('in which a frozen worker acknowledged into a connection that was gone, before the job came to another', () => {
    const run = twoDone({ rules: ON_A_CHANNEL })
      .start('worker-1', 0)
      .fault('stopped', 'worker-1')
      .pass(2.6)
      .healed();
    run.end('worker-1', 0).settle('worker-1', 0).pass(0.2);
    expect(run.deliver('worker-2', 0).verdict()).toMatchObject({
      violations: [],
      causes: { 'connection-lost': 1 },
    });
  });

  it('in which a worker was frozen before its ack had left it, and lost its connection', () => {
    const run = twoDone({ rules: ON_A_CHANNEL })
      .deliver('worker-1', 0)
      .fault('stopped', 'worker-1')
      .pass(2.1);
    expect(run.deliver('worker-2', 0).healed().verdict()).toMatchObject({
      violations: [],
      causes: { 'connection-lost': 1 },
    });
  });

  it('in which a frozen worker lost its connection, and acknowledged into it what was another’s', () => {
    const run = twoDone({ rules: ON_A_CHANNEL }).start('worker-1', 0).fault('stopped', 'worker-1').pass(2.1);
    run.deliver('worker-2', 0).healed().end('worker-1', 0).settle('worker-1', 0);
    expect(run.verdict()).toMatchObject({ violations: [], causes: { 'connection-lost': 1 } });
  });

  it('in which a frozen worker that lost its connection started a job that was done, where nothing orders the two', () => {
    const run = twoDone({ rules: ON_A_CHANNEL })
      .fault('stopped', 'worker-1')
      .pass(2.1)
      .deliver('worker-2', 0);
    run.healed().deliver('worker-1', 0);
    expect(run.verdict()).toMatchObject({ violations: [], causes: { 'connection-lost': 1 } });
  });

  it('in which a frozen worker that lost its connection started a job that ran elsewhere', () => {
    const run = twoDone({ rules: ON_A_CHANNEL }).fault('stopped', 'worker-1').pass(2.1).start('worker-2', 0);
    run.healed().start('worker-1', 0).end('worker-2', 0).settle('worker-2', 0);
    run.end('worker-1', 0).settle('worker-1', 0, { kind: 'settle-stale' });
    expect(run.verdict()).toMatchObject({ violations: [], causes: { 'connection-lost': 1 } });
  });

  it('in which a worker was killed between the publish of a job that was requeued and the ack of its original', () => {
    const run = twoDone({ rules: ON_A_CHANNEL }).start('worker-1', 0).threw('worker-1', 0);
    run.write('worker-1', { kind: 'copied', id: 'id-0' });
    run.fault('killed', 'worker-1').exit('worker-1', null, 'SIGKILL');
    run.start('worker-2', 0).start('worker-3', 0).end('worker-2', 0).settle('worker-2', 0);
    expect(run.end('worker-3', 0).settle('worker-3', 0).verdict()).toMatchObject({ violations: [] });
  });

  it('in which a worker was killed while it copied a job that it had not started', () => {
    const run = twoDone({ rules: ON_A_CHANNEL }).write('worker-1', { kind: 'copied', id: 'id-0' });
    run.fault('killed', 'worker-1').exit('worker-1', null, 'SIGKILL').pass(10);
    expect(run.deliver('worker-2', 0).deliver('worker-2', 0).verdict()).toMatchObject({
      violations: [],
      causes: { 'copy-interrupted': 1 },
    });
  });

  it('in which a worker prefetched and requeued the same job twice', () => {
    const brokenRules = (jobsWait: boolean) => {
      const run = twoDone({ jobsWait }).settle('worker-1', 0, { operation: 'defer' }).pass(0.5);
      return run.settle('worker-1', 0, { operation: 'defer' }).deliver('worker-2', 0).broken();
    };
    expect(brokenRules(true)).toEqual([]);
    expect(brokenRules(false)).toContain('settled-twice');
  });

  it('in which a busy server gave a worker the same job twice, each time too late to start it', () => {
    const run = twoDone();
    const requeue = () => run.settle('worker-1', 0, { operation: 'defer', sentUs: run.nowUs }).pass(2);
    requeue();
    expect(requeue().deliver('worker-2', 0).broken()).toEqual([]);
  });

  it('in which a worker requeued a prefetched job, got it again and failed it without a start', () => {
    const leftovers = { ready: 0, delayed: 0, reserved: 0, failed: 1, failedIds: ['id-0'] };
    const run = twoDone({ jobsWait: true, leftovers })
      .settle('worker-1', 0, { operation: 'defer' })
      .pass(0.5);
    expect(run.settle('worker-1', 0, { operation: 'fail' }).broken()).toEqual([]);
  });

  it('in which a second signal made a worker requeue its job', () => {
    const run = twoDone().start('worker-1', 0).fault('sigterm', 'worker-1');
    run.fault('second-signal', 'worker-1').settle('worker-1', 0, { operation: 'defer' }).exit('worker-1', 1);
    expect(run.deliver('worker-2', 0).broken()).toEqual([]);
  });

  it('in which a job failed permanently and is among the failed jobs', () => {
    const leftovers = { ready: 0, delayed: 0, reserved: 0, failed: 1, failedIds: ['id-0'] };
    const run = twoDone({ leftovers }).start('worker-1', 0).threw('worker-1', 0);
    expect(run.settle('worker-1', 0, { operation: 'fail' }).broken()).toEqual([]);
  });

  it('in whose histories the processes wrote in any order', () => {
    const run = new ScriptedRun().push(0).push(1).push(2);
    run.deliver('worker-1', 0).deliver('worker-2', 1).deliver('worker-1', 2);
    run.entries.reverse();
    expect(run.broken()).toEqual([]);
  });
});
