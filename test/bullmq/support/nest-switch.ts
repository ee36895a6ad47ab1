import { BullModule } from '@nestjs/bullmq';
import { FlowProducer, Queue, Worker } from 'bullmq';
import { onTestFinished } from 'vitest';
import { useKinetisQueue } from '../../../lib/bullmq.js';

/** Switches `@nestjs/bullmq` to our classes until the test ends. Test files share that module, so the switch must be undone. */
export function switchNestForTest(): void {
  const prototypes = BullModule.registerQueue()
    .imports.flatMap(({ providers }) => providers)
    .flatMap(({ prototype }) => prototype ?? []);
  const originals = prototypes.map((prototype) => Object.getOwnPropertyDescriptors(prototype));
  onTestFinished(() => {
    prototypes.forEach((prototype, at) => Object.defineProperties(prototype, originals[at]));
    Object.assign(BullModule, { queueClass: Queue, workerClass: Worker, flowProducerClass: FlowProducer });
  });
  useKinetisQueue(BullModule);
}
