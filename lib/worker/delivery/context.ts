import type { byHook, Feature, TelemetryGuard, Verdict } from '../../queue/index.js';
import type { WorkerDependencies, WorkerOptions } from '../options.js';
import type { WorkerLog } from '../report/log.js';
import type { Reporter } from '../report/reporter.js';
import type { Postponements } from './postponements.js';
import type { SettlementSender } from './settlement.js';

/** What the deliveries of one worker share. */
export interface SharedContext<Delivery> extends Omit<WorkerDependencies, 'telemetry'> {
  readonly options: WorkerOptions;
  readonly features: readonly Feature[];
  readonly having: ReturnType<typeof byHook>;
  readonly telemetry: TelemetryGuard;
  readonly log: WorkerLog;
  readonly reporter: Reporter;
  readonly postponements: Postponements;
  readonly sender: SettlementSender;
  readonly watchdog: { watch(delivery: Delivery): void; checkLag(delivery: Delivery): void };
  readonly slots: {
    settlementSent(delivery: Delivery, verdict: Verdict): void;
    settlementFailed(delivery: Delivery): void;
  };
  readonly onAbandoned: () => void;
  /** For an abandoned delivery, whose `run()` cannot reject until its handler ends. */
  readonly onInternalError: (error: unknown) => void;
}
