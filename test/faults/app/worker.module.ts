import { Injectable, Module, type OnApplicationBootstrap } from '@nestjs/common';
import { KinetisQueueModule, provideJobs } from '@kinetis/nestjs-queue';
import { HistoryWriter } from '../history/history-writer.js';
import { FaultActs } from './fault-acts.js';
import { faultConnection, faultHistory } from './fault-environment.js';
import { FaultJob } from './fault.job.js';
import { withFailingCalls } from './failing-calls.js';
import { watchLoopLag } from './loop-lag.js';
import { OutcomesListener } from './outcomes.listener.js';
import { SentSettlements } from './sent-settlements.js';

const history = faultHistory();
const sent = new SentSettlements();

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
    ...provideJobs(FaultJob),
  ],
})
class FaultModule {}

@Module({
  imports: [
    FaultModule,
    KinetisQueueModule.forRoot({
      connections: { default: sent.watching(withFailingCalls(faultConnection(), history)) },
    }),
  ],
})
export class WorkerModule {}
