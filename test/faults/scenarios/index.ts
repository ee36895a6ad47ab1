import type { Scenario } from '../scenario.js';
import { connectionCut } from './network/connection-cut.js';
import { halfOpen } from './network/half-open.js';
import { pushReplyLost, settlementReplyLost } from './network/reply-lost.js';
import { serverKilled } from './network/server-killed.js';
import { serverStopped } from './network/server-stopped.js';
import { slowWire } from './network/slow-wire.js';
import { clockShifted } from './process/clock-shifted.js';
import { crossedSettlement } from './process/crossed-settlement.js';
import { failingCalls } from './process/failing-calls.js';
import { gracefulShutdown } from './process/graceful-shutdown.js';
import { isolatedKilled, isolatedPoison } from './process/isolated.js';
import {
  poisonBlocks,
  poisonExits,
  poisonMalformed,
  poisonThrows,
  poisonUnknownClass,
} from './process/poison.js';
import { killedBeforeAck, storm, workerKilled } from './process/worker-killed.js';
import { leaseRace, workerStopped } from './process/worker-stopped.js';

/** The rows of the matrix. */
export const SCENARIOS: readonly Scenario[] = [
  // Faults of workers and jobs
  workerKilled,
  killedBeforeAck,
  workerStopped,
  leaseRace,
  crossedSettlement,
  clockShifted,
  gracefulShutdown,
  storm,
  poisonThrows,
  poisonExits,
  poisonBlocks,
  poisonMalformed,
  poisonUnknownClass,
  failingCalls,
  // Faults of the server and the network
  serverKilled,
  serverStopped,
  connectionCut,
  halfOpen,
  slowWire,
  pushReplyLost,
  settlementReplyLost,
  // Faults of isolated jobs
  isolatedKilled,
  isolatedPoison,
];
