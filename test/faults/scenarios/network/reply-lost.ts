import type { Scenario } from '../../scenario.js';
import { allBegun, delivering, pushing, steadyLoad, wireOf, withoutWire } from './helpers.js';

const LOSSES = 4;

/** A push is applied but its response is lost, so the producer pushes again. */
export const pushReplyLost: Scenario = {
  name: 'push-reply-lost',
  title: 'lost reply of a push',
  needs: { server: false, proxy: true },
  expectedHits: [{ fault: 'reply-dropped', while: 'push', times: LOSSES }],
  pushFaults: LOSSES,
  reason: withoutWire,
  plan: steadyLoad,
  async inject(run) {
    for (let loss = 1; loss <= LOSSES; loss += 1) {
      await pushing(run, run.random.integer(3, 25));
      const number = run.fault('reply-dropped', 'pusher');
      await wireOf(run, 'pusher').dropReply();
      run.healed(number);
      // The reply may have been that of a feature, which can repeat its push without an error.
      if (run.features === null) await run.history.seen('push-unknown', loss);
    }
  },
};

/** Fewer than LOSSES: an ack that gets no reply is recorded as sent just before it is, so a loss can miss it. */
const SETTLEMENT_HITS = 2;

/**
 * A settlement is applied but its response is lost. RabbitMQ does not respond to acks, so there the ack itself is lost
 * with its connection.
 */
export const settlementReplyLost: Scenario = {
  name: 'settlement-reply-lost',
  title: 'lost reply of a settlement',
  needs: { server: false, proxy: true },
  expectedHits: [{ fault: 'reply-dropped', while: 'settlement', times: SETTLEMENT_HITS }],
  reason: withoutWire,
  plan: steadyLoad,
  async inject(run) {
    for (let loss = 1; loss <= LOSSES; loss += 1) {
      await delivering(run, run.random.integer(3, 25));
      if (allBegun(run)) return;
      const number = run.fault('reply-dropped', 'workers');
      await wireOf(run, 'workers').dropReply();
      run.healed(number);
    }
  },
};
