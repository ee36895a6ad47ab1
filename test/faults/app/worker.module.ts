import { Injectable, Module, type OnApplicationBootstrap } from '@nestjs/common';
import { isIsolatedProcess, KinetisQueueModule, provideJobs } from '@kinetis/nestjs-queue';
import { HistoryWriter } from '../history/history-writer.js';
import { FaultActs } from './fault-acts.js';
import { faultConnections, faultHistory, featureSetup, ownConnection } from './fault-environment.js';
import { FaultJob } from './fault.job.js';
import { FeatureJob, SteppedJob } from './feature.job.js';
import { IsolatedJob } from './isolated.job.js';
import { watchLoopLag } from './loop-lag.js';
import { withNotedCommits } from './noted-commits.js';
import { noteCopies } from './noted-copies.js';
import { OutcomesListener } from './outcomes.listener.js';
import { SentSettlements } from './sent-settlements.js';
import { WorkflowChildJob, WorkflowJob } from './workflow.job.js';

const history = faultHistory();
const sent = new SentSettlements();
const connections = faultConnections(history);
if (ownConnection().driver === 'rabbitmq') noteCopies(history);
if (isIsolatedProcess()) history.write({ kind: 'child-up', child: process.pid });

@Injectable()
class Up implements OnApplicationBootstrap {
  onApplicationBootstrap(): void {
    // The lag of a child must not excuse a lost lease.
    if (isIsolatedProcess()) return;
    watchLoopLag(history);
    history.write({ kind: 'up', of: history.name });
  }
}

@Module({
  providers: [
    { provide: HistoryWriter, useValue: history },
    { provide: SentSettlements, useValue: sent },
    FaultActs,
    OutcomesListener,
    Up,
    // A worker with steps does not start without a state store.
    ...provideJobs(
      FaultJob,
      FeatureJob,
      ...(featureSetup() ? [SteppedJob, WorkflowJob, WorkflowChildJob] : []),
      ...(process.env['FAULT_ISOLATION'] ? [IsolatedJob] : []),
    ),
  ],
})
class FaultModule {}

@Module({
  imports: [
    FaultModule,
    KinetisQueueModule.forRoot({
      connections: { ...connections, default: sent.watching(withNotedCommits(connections.default, history)) },
      isolation: { maxProcesses: 2 },
    }),
  ],
})
export class WorkerModule {}
