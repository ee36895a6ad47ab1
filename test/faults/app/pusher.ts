import 'reflect-metadata';
import { setTimeout as sleep } from 'node:timers/promises';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import {
  ConnectionFailed,
  KinetisQueueModule,
  Queue,
  QueueSchedules,
  QueueServerException,
  ServerRefused,
} from '@kinetis/nestjs-queue';
import { faultConnections, faultHistory, faultsBegun, featureSetup, pushPlan } from './fault-environment.js';
import { FaultJob } from './fault.job.js';
import { FeatureLoad } from './feature-load.js';
import { IsolatedJob } from './isolated.job.js';
import { type JobPlan, payloadOf, pushesAllowed } from './job-plan.js';
import { watchLoopLag } from './loop-lag.js';
import { UnregisteredJob } from './unregistered.job.js';

const RETRY_MS = 50;
/** Faults follow the first plain jobs. By then, every feature should be at work. */
const HEAD_START_MS = 1_500;

const history = faultHistory();
const pushes = pushPlan();
const { jobs, lanes, pauseMs } = pushes;

@Module({
  imports: [KinetisQueueModule.forRoot({ connections: faultConnections(history) })],
})
class PusherModule {}

const app = await NestFactory.createApplicationContext(PusherModule, { logger: ['error', 'warn'] });
const queue = app.get(Queue);
watchLoopLag(history);
history.write({ kind: 'up', of: history.name });

const setup = featureSetup();
const features = setup && new FeatureLoad(queue, await app.resolve(QueueSchedules), history, setup).run();
if (features !== null) await sleep(HEAD_START_MS);
const waiting = [...jobs];
await Promise.all([features, ...Array.from({ length: lanes }, () => pushInTurn())]);
await app.close();

async function pushInTurn(): Promise<void> {
  for (let plan = waiting.shift(); plan !== undefined; plan = waiting.shift()) {
    while (plan.job >= pushesAllowed(pushes, faultsBegun())) await sleep(RETRY_MS);
    while (!(await isPushed(plan))) await sleep(RETRY_MS);
    await sleep((plan.payloadBytes % 8) * (pauseMs / 8));
  }
}

/** A push that was not accepted is repeated, even if its outcome is unknown. */
async function isPushed(plan: JobPlan): Promise<boolean> {
  const { job } = plan;
  history.write({ kind: 'push-try', job });
  try {
    history.write({ kind: 'push-ok', job, id: await push(plan) });
    return true;
  } catch (error) {
    if (!(error instanceof QueueServerException)) {
      history.write({ kind: 'defect', text: `push(): ${String(error)}` });
      return true;
    }
    const isRefused = error instanceof ConnectionFailed || error instanceof ServerRefused;
    history.write({ kind: isRefused ? 'push-refused' : 'push-unknown', job, error: error.code });
    return false;
  }
}

function push({ job, kind, durationMs, payloadBytes, isIsolated, ...options }: JobPlan): Promise<string> {
  if (kind === 'unknown-class') return queue.push(new UnregisteredJob(job));
  const Class = isIsolated === true ? IsolatedJob : FaultJob;
  return queue.push(new Class(job, kind, durationMs, payloadOf(job, payloadBytes)), options);
}
