// The whole package: a Nest application, a job class with an injected provider, a listener for each success, and a log
// line for each success that is built and discarded. Debug lines are off.
import 'reflect-metadata';
import { randomUUID } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { Inject, Injectable, Scope } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import * as lib from '../../../dist/lib/index.js';
import { queueNames } from '../libraries.mjs';
import { hasKey } from '../payload.mjs';
import { backendOf } from '../testbed.mjs';

const { Job, Handle, JobSucceeded, KinetisQueueModule, OnJobEvent, provideJobs, Queue, QueueAdmin } = lib;
/** The Redis server has no persistence on purpose, and the benchmark closes its workers itself. */
const warn = (entry) => /appendonly|no-shutdown-hooks/.test(JSON.stringify(entry)) || console.warn(entry);
export const SILENT = { log() {}, warn, error: console.error, fatal: console.error };
/** The peers keep every finished job, so the history has no lower limit than the backlog. */
const TRACKED = { stateStore: true, track: true, history: { maxCount: 10_000_000 } };
/** The connection of docs/guides/getting-started.md. */
export const TUTORIAL = {
  monitoring: true,
  track: { args: true },
  history: { maxAgeSeconds: 7 * 24 * 3_600 },
};

const ON_JOB = Symbol('onJob');
class Static {
  constructor(onJob) {
    this.handled = onJob;
  }
}
Inject(ON_JOB)(Static, undefined, 0);
Injectable()(Static);
class Scoped extends Static {}
Injectable({ scope: Scope.REQUEST })(Scoped);

class Listener {
  successes = 0;

  succeeded() {
    this.successes += 1;
  }
}
OnJobEvent(JobSucceeded)(Listener.prototype, 'succeeded');

/** Returns a new job class whose handler calls `handled()` of the provider. */
export function jobOver(provider, options, hasSecret = false) {
  class SendInvoice {
    constructor(invoice, address, at, note) {
      this.invoice = invoice;
      this.address = address;
      this.at = at;
      this.note = note;
    }

    async handle(mailer) {
      return mailer.handled(this);
    }
  }
  if (hasSecret) lib.Sensitive()(SendInvoice, undefined, 1);
  Job({ name: 'bench.invoice', inject: [provider], ...options })(SendInvoice);
  Handle()(SendInvoice.prototype, 'handle', Object.getOwnPropertyDescriptor(SendInvoice.prototype, 'handle'));
  return SendInvoice;
}

/** Returns a job class whose handler reports its progress once. */
function reportingJob() {
  class ReportingInvoice {
    constructor(invoice, address, at, note) {
      this.invoice = invoice;
      this.address = address;
      this.at = at;
      this.note = note;
    }

    async handle(mailer, delivery) {
      await delivery.progress(50);
      return mailer.handled(this);
    }
  }
  const { prototype } = ReportingInvoice;
  Job({ name: 'bench.reporting-invoice', inject: [Static, lib.JobDelivery] })(ReportingInvoice);
  Handle()(prototype, 'handle', Object.getOwnPropertyDescriptor(prototype, 'handle'));
  return ReportingInvoice;
}

const JOBS = {
  static: jobOver(Static),
  scoped: jobOver(Scoped),
  kept: jobOver(Static, { track: { args: true } }),
  sensitive: jobOver(Static, {}, true),
  reporting: reportingJob(),
};

function jobClassOf({ scoped, keepsData, hasSecret, reportsProgress }) {
  if (scoped) return JOBS.scoped;
  if (keepsData) return JOBS.kept;
  if (hasSecret) return JOBS.sensitive;
  return reportsProgress ? JOBS.reporting : JOBS.static;
}

const ChunkedInvoice = lib.defineJob('bench.chunked-invoice');

function chunkProcessor({ size, callMs }) {
  class Processor extends Static {
    async send(jobs) {
      for (const { data } of jobs) this.handled(data);
      await pause(callMs);
    }
  }
  const { prototype } = Processor;
  lib.JobHandler(ChunkedInvoice, { chunk: { size } })(
    prototype,
    'send',
    Object.getOwnPropertyDescriptor(prototype, 'send'),
  );
  return Processor;
}

/** A memory backend lives in one process, so the pushing application stays open and shares it with the worker. */
async function connectionOf({ name, options }, features) {
  if (name !== 'memory') return { backend: await backendOf({ name, options }, features), isShared: false };
  const store = lib.memory(options)();
  return { backend: () => store, isShared: true };
}

function featuresOf({ tracked, isTutorial, fanOut, features }) {
  if (isTutorial) return { ...TUTORIAL, history: { ...TUTORIAL.history, ...TRACKED.history } };
  if (tracked) return { ...TRACKED, ...features };
  return fanOut ? { stateStore: true } : features;
}

export async function open(where, setup) {
  const { keyEvery, queues, prefetch, chunk, logger = SILENT } = setup;
  const SendInvoice = jobClassOf(setup);
  const job = chunk
    ? (payload) => new ChunkedInvoice(payload)
    : ({ invoice, address, at, note }) => new SendInvoice(invoice, address, at, note);
  const { backend, isShared } = await connectionOf(where.ours, featuresOf(setup));

  async function application(worker, onJob = () => {}) {
    class BenchModule {}
    const module = {
      module: BenchModule,
      imports: [KinetisQueueModule.forRoot({ connections: { default: backend }, worker })],
      providers: [
        { provide: ON_JOB, useValue: onJob },
        Static,
        Scoped,
        Listener,
        ...(chunk ? [chunkProcessor(chunk)] : provideJobs(SendInvoice)),
      ],
    };
    return NestFactory.createApplicationContext(module, { logger });
  }

  let pusher = await application();
  const workers = [];
  const keyOf = (payload) => (hasKey(payload, keyEvery) ? { uniqueKey: randomUUID() } : undefined);
  const entryOf = (payload) => ({ job: job(payload), ...keyOf(payload) });
  const queue = pusher.get(Queue);
  return {
    queue,
    push: (payload) => queue.push(job(payload), keyOf(payload)),
    pushMany: (payloads, options) =>
      queue.pushMany(payloads.map(keyEvery === undefined ? job : entryOf), options),
    result: async (payload) => queue.job(await queue.push(job(payload))).result(),
    async countKept() {
      const admin = new QueueAdmin((pusher ?? workers[0]).get(Queue));
      return (await admin.history.counts('default')).succeeded;
    },
    async fanOut(parts, parent) {
      const batch = await queue.batch([], { open: true, onSuccess: job(parent) });
      for (const part of parts) await batch.add(part.map(job));
      await batch.seal();
    },
    async work(concurrency, onJob, queueCount = queues) {
      if (!isShared) {
        await pusher?.close();
        pusher = null;
      }
      workers.push(await application({ concurrency, prefetch, queues: queueNames(queueCount) }, onJob));
    },
    async close() {
      await Promise.all(workers.map((worker) => worker.close()));
      await pusher?.close();
    },
  };
}
