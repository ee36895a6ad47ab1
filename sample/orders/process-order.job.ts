import { FailJobException, Handle, Job, JobSteps } from '@kinetis/nestjs-queue';

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

/** Waits for a person without holding a worker. Stop and restart the sample meanwhile, and the item is still reserved once. */
@Job({ queue: 'orders', steps: true, maxAttempts: 3 })
export class ProcessOrder {
  constructor(readonly item: string) {}

  @Handle()
  async handle(steps: JobSteps): Promise<string> {
    await steps.run('reserve', () => print(`Reserved ${this.item}`), {
      undo: () => print(`Released ${this.item}`),
    });
    const decision = await steps.waitFor('approval', {
      signals: ['approve', 'reject'],
      timeoutSeconds: 86_400,
    });
    if (decision?.name !== 'approve') throw new FailJobException('The order was not approved.');
    await steps.run('ship', () => print(`Shipped ${this.item}`));
    return 'shipped';
  }
}
