import { badJobMutants } from './bad-jobs.mutants.js';
import { clockMutants } from './clock.mutants.js';
import { featureMutants } from './features.mutants.js';
import { generationMutants } from './generations.mutants.js';
import { lazyJobMutants } from './lazy-jobs.mutants.js';
import { memoryMutants } from './memory.mutants.js';
import type { SourceMutants } from './mutant.js';
import { mysqlMutants } from './mysql.mutants.js';
import { postgresqlMutants } from './postgresql.mutants.js';
import { queueMutants } from './queue.mutants.js';
import { rabbitMqMutants } from './rabbitmq.mutants.js';
import { redisMutants } from './redis.mutants.js';
import { secretMutants } from './secrets.mutants.js';
import { simulationMutants } from './simulation.mutants.js';
import { sweepMutants } from './sweep.mutants.js';
import { sqlMutants } from './sql.mutants.js';
import { sqliteMutants } from './sqlite.mutants.js';
import { sqsMutants } from './sqs.mutants.js';
import { stepMutants } from './steps.mutants.js';
import { workerMutants } from './worker.mutants.js';

/** Deliberate, realistic bugs in the library, one per mutant. */
export const sourceMutants: SourceMutants = {
  ...memoryMutants,
  ...redisMutants,
  ...sqlMutants,
  ...postgresqlMutants,
  ...mysqlMutants,
  ...sqliteMutants,
  ...rabbitMqMutants,
  ...sqsMutants,
  ...clockMutants,
  ...queueMutants,
  ...workerMutants,
  ...badJobMutants,
  ...featureMutants,
  ...lazyJobMutants,
  ...stepMutants,
  ...secretMutants,
  ...simulationMutants,
  ...sweepMutants,
  ...generationMutants,
};
