import { rm, stat } from 'node:fs/promises';
import {
  FailJobException,
  Handle,
  Job,
  JobDelivery,
  JobSteps,
  type StepContext,
  StepFailedException,
} from '@kinetis/nestjs-queue';
import { Customers } from './customers.js';
import { readCustomers } from './read-customers.js';

const BATCH_SIZE = 1_000;
const START = { row: 0, percent: 0, imported: 0, rejected: 0, problems: [] as string[] };
type Summary = typeof START;

@Job({ queue: 'imports', steps: true, maxAttempts: 5, group: (job: ImportCustomers) => job.owner })
export class ImportCustomers {
  constructor(
    readonly owner: string,
    readonly path: string,
  ) {}

  @Handle()
  async handle(steps: JobSteps, customers: Customers, delivery: JobDelivery): Promise<Summary> {
    const summary = await steps
      .run('import', (step) => this.importRows(step, customers, delivery))
      .catch(explain);
    await steps.run('delete-file', () => rm(this.path, { force: true }));
    return summary;
  }

  private async importRows(step: StepContext, customers: Customers, delivery: JobDelivery): Promise<Summary> {
    // The cursor has the counts too, so a batch that is repeated after a crash counts once.
    const summary = structuredClone((step.cursor as Summary | undefined) ?? START);
    const { size } = await stat(this.path);
    const names = new Map<string, string>();
    const save = async (bytes: number) => {
      step.signal.throwIfAborted();
      summary.percent = Math.floor((100 * bytes) / size);
      await customers.save(delivery.id, this.owner, names, summary);
      names.clear();
      await delivery.progress(summary.percent); // The dashboard draws this as a bar.
      await step.checkpoint(summary);
    };

    for await (const next of readCustomers(this.path, summary.row)) {
      summary.row = next.row;
      if ('problem' in next) {
        summary.rejected += 1;
        // A cursor holds only 1 KiB.
        if (summary.problems.length < 10) summary.problems.push(`Row ${next.row}: ${next.problem}`);
      } else {
        summary.imported += 1;
        names.set(next.email, next.name);
      }
      if ((summary.imported + summary.rejected) % BATCH_SIZE === 0) await save(next.bytes);
    }
    await save(size);
    return summary;
  }
}

/** Fails the job with the message for the user, which the step's error has only as its cause. */
function explain(error: unknown): never {
  const isBadFile = error instanceof StepFailedException && error.cause.code === 'FAIL_JOB';
  throw isBadFile ? new FailJobException(error.cause.message) : error;
}
