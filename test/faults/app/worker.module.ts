import { Injectable, Module, type OnApplicationBootstrap } from '@nestjs/common';
import { KinetisQueueModule, provideJobs } from '@kinetis/nestjs-queue';
import { HistoryWriter } from '../history/history-writer.js';
import { FaultActs } from './fault-acts.js';
import { faultConnections, faultHistory, featureSetup } from './fault-environment.js';
import { FaultJob } from './fault.job.js';
import { FeatureJob, SteppedJob } from './feature.job.js';
import { watchLoopLag } from './loop-lag.js';
import { withNotedCommits } from './noted-commits.js';
import { OutcomesListener } from './outcomes.listener.js';
import { SentSettlements } from './sent-settlements.js';
import { WorkflowChildJob, WorkflowJob } from './workflow.job.js';

const history = faultHistory();
const sent = new SentSettlements();
const connections = faultConnections(history);

@Injectable()
class Up implements OnApplicationBootstrap {
  onApplicationBootstrap(): void {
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
    ),
  ],
})
class FaultModule {}

@Module({
  imports: [
    FaultModule,
    KinetisQueueModule.forRoot({
      connections: { ...connections, default: sent.watching(withNotedCommits(connections.default, history)) },
    }),
  ],
})
export class WorkerModule {}
