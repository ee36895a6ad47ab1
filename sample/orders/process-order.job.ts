import { setTimeout as sleep } from 'node:timers/promises';
import { FailJobException, Handle, Job, JobSteps } from '@kinetis/nestjs-queue';

/** Pretends to call the warehouse. */
async function warehouse(line: string): Promise<void> {
  await sleep(500);
  process.stdout.write(`${line}\n`);
}

/** Waits for a person without holding a worker. Stop and restart the sample meanwhile, and the item is still reserved once. */
@Job({ queue: 'orders', steps: true, maxAttempts: 3 })
export class ProcessOrder {
  constructor(readonly item: string) {}

  @Handle()
  async handle(steps: JobSteps): Promise<string> {
    await steps.run('reserve', () => warehouse(`Reserved ${this.item}`), {
      undo: () => warehouse(`Released ${this.item}`),
    });
    const decision = await steps.waitFor('approval', {
      signals: ['approve', 'reject'],
      timeoutSeconds: 86_400,
    });
    if (decision?.name !== 'approve') throw new FailJobException('The order was not approved.');
    await steps.run('ship', () => warehouse(`Shipped ${this.item}`));
    return 'shipped';
  }
}
