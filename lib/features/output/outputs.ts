import { DeliveryData, type Feature } from '../../queue/index.js';
import type { WorkerContext, WorkerFeature } from '../../worker/index.js';
import { Outages, type OutputHooks } from '../tracking/index.js';
import { OutputStore } from './output-store.js';
import { readOutput } from './reader.js';
import { OutputWriter } from './writer.js';

const WRITER = new DeliveryData<OutputWriter>();

/** The output of one connection's jobs. */
export class Outputs extends OutputStore implements WorkerFeature, OutputHooks {
  readonly follow: OutputHooks['follow'] = (...given) => readOutput(this, ...given);

  inWorker(worker: WorkerContext): Feature {
    const outages = new Outages(this.tracker.connection, worker);
    return {
      write: (delivery, data, calls) => {
        const writer = WRITER.get(delivery) ?? new OutputWriter(this, outages, delivery, calls);
        WRITER.set(delivery, writer);
        return writer.write(data);
      },
      afterRun: (delivery, verdict) => WRITER.get(delivery)?.close(verdict),
    };
  }
}
