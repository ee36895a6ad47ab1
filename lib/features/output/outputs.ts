import { endsWithin } from '../../internal/deadline.js';
import { DeliveryData, type Feature } from '../../queue/index.js';
import type { WorkerContext, WorkerFeature } from '../../worker/index.js';
import { Outages, type OutputHooks } from '../tracking/index.js';
import { OutputStore } from './output-store.js';
import { readOutput } from './reader.js';
import { OutputWriter } from './writer.js';

/** `complete()` waits this long for the buffer. Its transaction may hold the lock or the connection that the write needs. */
const BEFORE_COMMIT_MS = 250;

const WRITER = new DeliveryData<OutputWriter>();

/** The output of one connection's jobs. */
export class Outputs extends OutputStore implements WorkerFeature, OutputHooks {
  readonly follow: OutputHooks['follow'] = (...given) => readOutput(this, ...given);

  inWorker(worker: WorkerContext): Feature {
    const outages = new Outages(this.tracker.connection, worker);
    return {
      write: (delivery, data) => {
        const writer = WRITER.get(delivery) ?? new OutputWriter(this, outages, delivery);
        WRITER.set(delivery, writer);
        return writer.write(data);
      },
      async beforeCommit(delivery) {
        const writer = WRITER.get(delivery);
        if (writer) await endsWithin(BEFORE_COMMIT_MS, writer.flush());
      },
      afterRun: (delivery, verdict) => WRITER.get(delivery)?.close(verdict),
    };
  }
}
